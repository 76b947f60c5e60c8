# shellcheck shell=bash
# Sourced by environment.sh: the build with profile-guided optimisation.
#
# It builds the server twice. The first build counts which branches a load takes, and the second is compiled for them.

# fits_rustc PROGRAM: the format of a profile changes with LLVM's major version.
fits_rustc() {
    local version
    version="$(rustc_says 'LLVM version')"
    [[ "$("$1" merge --version 2>/dev/null)" = *"LLVM version ${version%%.*}."* ]]
}

# Prints the path of an llvm-profdata that reads this compiler's profiles.
find_profdata() {
    local of_rustup
    of_rustup="$(rustc --print target-libdir)/../bin/llvm-profdata"
    if fits_rustc llvm-profdata; then
        command -v llvm-profdata
        return
    fi
    fits_rustc "$of_rustup" || rustup component add llvm-tools >&2 || true
    fits_rustc "$of_rustup" || fail "llvm-profdata of LLVM $(rustc_says 'LLVM version') is missing. Put it on PATH," \
        "or run: rustup component add llvm-tools"
    echo "$of_rustup"
}

# build_dist_with FLAGS: FLAGS is a TOML list, which cargo adds to the flags of .cargo/config.toml. Sets NSQUORUM_BIN.
build_dist_with() {
    local host
    host="$(rustc_says host)"
    # With --target, build scripts and macros get no flags, and are built once.
    compile_dist --target "$host" --config "target.$host.rustflags=$1"
    export NSQUORUM_BIN="$CARGO_TARGET_DIR/$host/dist/nsquorum"
}

# The server as it is released. Sets NSQUORUM_BIN.
build_with_pgo() {
    local profdata folder
    [ -z "${RUSTFLAGS+set}${CARGO_ENCODED_RUSTFLAGS+set}" ] ||
        fail "RUSTFLAGS and CARGO_ENCODED_RUSTFLAGS replace the flags that make and use the profile. Unset them."
    install_missing for_training
    profdata="$(find_profdata)"
    prepare_rocksdb full
    folder="$(realpath --canonicalize-missing "$CARGO_TARGET_DIR/pgo")"
    # All clones share these files. The lock lasts until this process has made its packages.
    mkdir -p "$CARGO_TARGET_DIR"
    exec 9>"$folder.lock"
    flock --nonblock 9 || fail "Another build with a profile is using $CARGO_TARGET_DIR."

    say "building a server that writes a profile"
    build_dist_with "['-Cprofile-generate','-Cdebuginfo=0']"

    say "running it under load"
    rm -rf "$folder"
    LLVM_PROFILE_FILE="$folder/raw/%m.profraw" bench/compare/run training --out "$folder/nodes"
    "$profdata" merge --output "$folder/nsquorum.profdata" "$folder"/raw/*.profraw
    # A node that cannot write its profile still exits with 0, and `--version` writes one too.
    "$profdata" show --covered "$folder/nsquorum.profdata" | grep nsquorum_broker >/dev/null ||
        fail "No node has written its profile. See their logs in $folder/nodes."

    say "building the server with that profile"
    # Between TOML's triple quotes, the path may contain an apostrophe.
    build_dist_with "['''-Cprofile-use=$folder/nsquorum.profdata''']"
    build/strip.sh "$NSQUORUM_BIN"
}
