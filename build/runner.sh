# shellcheck shell=bash
# Sourced by ./dev: runs stages, keeps their output and times, and prints the closing summary.
#
# The stage NAME is the function stage_NAME, with underscores for hyphens. It runs in a process group of its own under
# `set -e`, and its output goes to $logs/NAME.log. A failed stage does not end the run.

declare -A running=() # process id -> stage
stages_started=()

begin_run() {
    mkdir -p "$CARGO_TARGET_DIR/stages"
    find "$CARGO_TARGET_DIR/stages" -mindepth 1 -maxdepth 1 -mtime +7 -exec rm -rf {} +
    logs="$(mktemp -d "$CARGO_TARGET_DIR/stages/XXXXXX")"
    echo "The output of each stage is in $logs"
    # The terminal's Ctrl-C does not reach other process groups.
    trap 'signal_stages INT; exit 130' INT
    trap 'signal_stages TERM' EXIT
}

signal_stages() {
    local pid
    for pid in "${!running[@]}"; do kill "-$1" -- "-$pid" 2>/dev/null || true; done
    running=()
}

duration() { printf '%d:%02d' $(($1 / 60)) $(($1 % 60)); }

# A stage without a result has not run, or was killed.
result_of() { cat "$logs/$1.result" 2>/dev/null || echo "FAILED - -"; }
has_failed() { [[ "$(result_of "$1")" == FAILED* ]]; }

# The skips of Python's unittest, in the form of `skips_in`. Without --verbose, unittest only counts them.
unittest_skips_in() {
    awk '
        /^[A-Za-z0-9_]+ \([A-Za-z0-9_.]+\)/ { test = substr($2, 2, length($2) - 2) }
        sub(/(^|.* \.\.\. )skipped [\047"]/, "") {
            print "NOT RUN: " test ": " substr($0, 1, length($0) - 1)
            named++
        }
        /^(OK|FAILED) \(.*skipped=/ {
            sub(/.*skipped=/, "")
            unnamed = $0 - named
            if (unnamed > 0) print "NOT RUN: " unnamed " of the tests in " FILENAME ": unittest --verbose says why"
            named = 0
        }
    ' "$@"
}

# What tests have skipped. The form is `NOT RUN: what: why`.
skips_in() {
    {
        grep -aho 'NOT RUN.*' "$@" || true
        unittest_skips_in "$@"
    } | sort -u
}

# The skips that CI does not accept. Only a kernel feature, a route to the advisory database, or a program that
# only conda-forge has may be missing there.
refused_skips_in() {
    [ "${CI:-}" = true ] || return 0
    local accepted='needs kernel feature [^ ]|the advisory database cannot be reached|or micromamba to install it'
    # What Python tests tell unittest when the kernel gives them no namespace.
    accepted+='|no private (tmpfs|network)$'
    skips_in "$@" | grep -vE "^NOT RUN: .+: .*($accepted)" || true
}

# The commands that repeat what has failed in a stage. Tests name them in lines `REPEAT: COMMAND`.
repeats_of() {
    local commands
    commands="$(sed -n 's|^REPEAT: |    ./dev test -- |p' "$logs/$1.log" | awk '!seen[$0]++')"
    echo "To repeat what failed in $1:"
    echo "${commands:-    ./dev test $1}"
}

# step COMMAND...: a part of a stage. If the command fails without naming a test, its own command line repeats it.
step() {
    local first_line status output command tests test
    first_line=$(($(wc -l <"$log") + 1))
    # Not as a condition: bash ignores `set -e` there, and the command may be a function.
    set +e
    (set -e; "$@")
    status=$?
    set -e
    output="$(tail --lines="+$first_line" "$log")"
    # Python's unittest exits with 0 if its filter matches no test.
    if [ "$status" = 0 ] && ! grep -q '^Ran 0 tests' <<<"$output"; then return 0; fi
    if grep -q '^REPEAT: ' <<<"$output"; then return 1; fi
    printf -v command '%q ' "$@"
    # unittest prints `FAIL: test_name (module.Class.test_name)`, and has a prefix for a module that does not load.
    tests="$(sed -nE 's/unittest.loader._FailedTest.//; s/^(FAIL|ERROR): \w+ \(([[:alnum:]_.]+)\).*/\2/p' <<<"$output")"
    if [ -z "$tests" ] || [ "$tests" = "${!#}" ]; then
        echo "REPEAT: ${command% }"
    else
        for test in $tests; do echo "REPEAT: $command$test"; done
    fi
    return 1
}

# Runs one stage. Writes its result, its duration and its processor time.
execute() {
    local log="$logs/$1.log" result=passed status real user system TIMEFORMAT='%0R %0U %0S'
    # Not as a condition: bash ignores `set -e` there, and only the stage's last command would count.
    set +e
    { time { (set -e; "stage_${1//-/_}") </dev/null >>"$log" 2>&1; }; } 2>"$logs/$1.time"
    status=$?
    read -r real user system <"$logs/$1.time"
    [ -z "$(skips_in "$log")" ] || result=incomplete
    [ "$status" = 0 ] && [ -z "$(refused_skips_in "$log")" ] || result=FAILED
    echo "$result $(duration "$real") $(duration $((user + system)))" >"$logs/$1.result"
}

# start STAGE: in the background. Sets `started` to its process id.
start() {
    : >"$logs/$1.log"
    stages_started+=("$1")
    set -m
    execute "$1" &
    started=$!
    set +m
    running[$started]=$1
}

# On a terminal: one line that the next result replaces.
show_running() { [ ! -t 2 ] || printf '\033[Krunning: %.70s\r' "${running[*]}" >&2; }

# The lines with which unittest, nextest, cargo, Go and the simulation end a run.
closing_lines_of() {
    grep -aE '^(Ran [0-9]+ tests? in |OK( \(.*\))?$| *Summary \[|test result: |ok\s|figure: )' "$logs/$1.log" || true
}

# finish PID: waits for a stage, and prints its result. Only a failed or repeated test shows its whole output.
finish() {
    local stage="${running[$1]}" result time processor
    if [ "$stage" = command ]; then
        tail --lines=+1 --follow --sleep-interval=0.1 --pid="$1" "$logs/$stage.log"
    fi
    show_running
    wait "$1" || true
    [ ! -t 2 ] || printf '\033[K' >&2
    unset "running[$1]"
    read -r result time processor <<<"$(result_of "$stage")"
    say "$stage: $result $time (processor $processor)"
    if has_failed "$stage"; then
        [ "$stage" = command ] || cat "$logs/$stage.log"
        repeats_of "$stage"
    elif [ "${CI:-}" = true ]; then
        closing_lines_of "$stage"
    fi
}

# one_by_one STAGE...
one_by_one() {
    local stage
    for stage in "$@"; do
        start "$stage"
        finish "$started"
    done
}

# load_of STAGE...: what these stages take together, in percent of a core.
load_of() {
    local stage load=0
    # shellcheck disable=SC2154 # set by build/stages.sh
    for stage in "$@"; do load=$((load + ${stage_loads[$stage]:-100})); done
    echo "$load"
}

# in_parallel STAGE...: starts each stage as soon as its load fits into the cores beside the stages that run.
in_parallel() {
    local capacity stage waiting=("$@") later has_changed=yes
    local -A pids=() # stage -> process id
    capacity=$(($(nproc) * 100))
    while [ ${#waiting[@]} -gt 0 ] || [ ${#pids[@]} -gt 0 ]; do
        if [ -n "$has_changed" ]; then
            later=()
            for stage in "${waiting[@]}"; do
                if [ ${#pids[@]} = 0 ] || [ "$(load_of "$stage" "${!pids[@]}")" -le "$capacity" ]; then
                    start "$stage"
                    pids[$stage]=$started
                else
                    later+=("$stage")
                fi
            done
            waiting=("${later[@]}") has_changed=
        fi
        show_running
        sleep 0.2
        for stage in "${!pids[@]}"; do
            if kill -0 "${pids[$stage]}" 2>/dev/null; then continue; fi
            finish "${pids[$stage]}"
            unset "pids[$stage]"
            has_changed=yes
        done
    done
}

# leave_out FAILED-STAGE STAGE...: names stages that cannot run without the failed one.
leave_out() {
    local stage
    for stage in "${@:2}"; do
        stages_started+=("$stage")
        echo "NOT RUN: $stage: the stage $1 failed" >"$logs/$stage.log"
        echo "skipped - -" >"$logs/$stage.result"
    done
}

# Stages print `SLOW: N s: TEST`. That fails no stage, because the machine may be busy.
show_slow_quick_tests() {
    local stage slow
    # shellcheck disable=SC2154 # set by build/stages.sh
    slow="$(for stage in "${quick_tier[@]}"; do
        [ ! -f "$logs/$stage.log" ] || sed -n 's/^SLOW: /    /p' "$logs/$stage.log"
    done | sort -rn)"
    [ -z "$slow" ] || printf 'Above ten seconds, the budget of a quick test (see build/stages.sh):\n%s\n\n' "$slow"
}

# Fails if a stage has failed.
summary() {
    local stage result time processor status=0 skips
    say "summary"
    printf '%-20s %6s %10s\n' stage time processor
    for stage in "${stages_started[@]}"; do
        read -r result time processor <<<"$(result_of "$stage")"
        printf '%-20s %6s %10s  %s\n' "$stage" "$time" "$processor" "$result"
        [ "$result" != FAILED ] || status=1
    done
    printf '%-20s %6s\n\n' total "$(duration "$SECONDS")"
    show_slow_quick_tests
    skips="$(skips_in "$logs"/*.log)"
    echo "${skips:-Nothing was skipped.}"
    [ -z "$(refused_skips_in "$logs"/*.log)" ] ||
        echo "With CI=true a skip fails, unless a kernel feature or the advisory database is missing."
    for stage in "${stages_started[@]}"; do
        if has_failed "$stage"; then repeats_of "$stage"; fi
    done
    return "$status"
}
