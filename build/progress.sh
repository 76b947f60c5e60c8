# shellcheck shell=bash
# Sourced by build/environment.sh: shows how far a build is, and estimates the rest from the time that it has taken.

# Of the steps that have ended. Work is counted in any one unit.
work_before=0 seconds_before=0

# with_progress LABEL WORK LATER-WORK COMMAND...: the command prints lines "DONE TOTAL", or none if all is built.
# A terminal shows one line that changes, a log a line for each tenth.
with_progress() {
    local label=$1 work=$2 later=$3 began=$SECONDS tenth=-1 part total ended left line status=1
    while read -r part total; do
        # Through the pipe, because `wait` for a process substitution sometimes fails in bash 5.2.
        [ "$part" != status ] || { status=$total && continue; }
        [ "$part" != "$total" ] || { tenth=10 && continue; }
        ended=$((work * part / total))
        left=$(((seconds_before + SECONDS - began) * (work - ended + later) / (work_before + ended + 1)))
        line="    $label: $((100 * part / total)) %"
        # The first few parts say little about the speed.
        [ $((work_before + ended)) -lt $((work / 10)) ] || line+=", about $((left / 60 + 1)) min until all is built"
        if [ -t 2 ]; then
            printf '\033[K%s\r' "$line" >&2
        elif [ $((10 * part / total)) -gt "$tenth" ]; then
            echo "$line" >&2
        fi
        tenth=$((10 * part / total))
    done < <("${@:4}" && echo status 0 || echo status $?)
    [ ! -t 2 ] || printf '\033[K' >&2
    [ "$status" = 0 ] || return "$status"
    [ "$tenth" != -1 ] || return 0
    work_before=$((work_before + work)) seconds_before=$((seconds_before + SECONDS - began))
    echo "    $label: built, after $((seconds_before / 60)) min $((seconds_before % 60)) s in all" >&2
}

# counting_crates ARGUMENT...: `cargo build` for with_progress. A crate of ours counts by the size of its source.
counting_crates() {
    local -A weights=()
    local dependency_kib=20 part=0 total=0 name rest crate message
    while read -r name rest; do
        crate="$name-${rest%% *}" weights[$crate]=$dependency_kib
        if [[ "$rest" =~ \((/.*)\)$ ]]; then
            weights[$crate]="$(du -sk --apparent-size "${BASH_REMATCH[1]}/src" | cut -f1)"
        fi
        total=$((total + ${weights[$crate]}))
    done < <(cargo tree --color never --quiet --locked -p nsquorum -e normal,build --prefix none |
        sed 's/ (\*)$//; s/ v/ /' | sort -u)
    cargo build --quiet --message-format json-render-diagnostics "$@" | while read -r message; do
        [[ "$message" == *'"compiler-artifact"'* && "$message" != *'"custom-build"'* ]] || continue
        # A package's id ends with #NAME@VERSION, or with /NAME#VERSION if its folder has its name.
        [[ "$message" =~ \"package_id\":\"[^\"]*[#/]([^\"#/@]+)[#@]([0-9][^\"@]*)\" ]] || continue
        crate="${BASH_REMATCH[1]}-${BASH_REMATCH[2]}"
        [ -n "${weights[$crate]:-}" ] || continue
        if [[ "$message" == *'"fresh":true'* ]]; then
            total=$((total - ${weights[$crate]}))
        else
            part=$((part + ${weights[$crate]}))
            echo "$part $total"
        fi
        weights[$crate]=
    done
    return "${PIPESTATUS[0]}"
}
