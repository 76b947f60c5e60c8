# Sourced by ./dev: what has to be installed, and where builds are kept.
#
# Everything that is built is kept outside the clone, so that `git clean` and a second clone cost nothing.

cache="${XDG_CACHE_HOME:-$HOME/.cache}/nsquorum"
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$cache/target}"
export PATH="$cache/tools/bin:${CARGO_HOME:-$HOME/.cargo}/bin:$PATH"
mkdir -p "$cache"

say() { printf '\033[1m== %s\033[0m\n' "$*" >&2; }
fail() { printf '%s\n' "$*" >&2; exit 1; }

# shellcheck source=build/packages.sh
. build/packages.sh
# shellcheck source=build/progress.sh
. build/progress.sh
# shellcheck source=build/pgo.sh
. build/pgo.sh

# bindgen reads RocksDB's C header through the newest libclang that it finds. libclang-cpp is another library.
libclang_works() {
    local folders=(/usr/lib/llvm-*/lib /usr/lib/*-linux-gnu /usr/lib64 /usr/lib /usr/local/lib) library probe
    [ -z "${LIBCLANG_PATH:-}" ] || folders=("$LIBCLANG_PATH")
    library="$(find "${folders[@]}" -maxdepth 1 \( -name 'libclang.so*' -o -name 'libclang-[0-9]*.so*' \) -printf '%f %p\n' 2>/dev/null |
        sed 's/^libclang\.so\.*//; s/^libclang-//' | sort -rV | head -n1 | sed 's/^[^ ]* //')"
    [ -n "$library" ] || return 1
    probe="$(mktemp -d)"
    cc -o "$probe/libclang" build/libclang.c -ldl 2>/dev/null && "$probe/libclang" "$library" build/libclang.c 2>/dev/null
    local works=$?
    rm -rf "$probe"
    return $works
}

# What the build needs and does not find, as Debian's packages, one a line.
missing_for_build() {
    { command -v cc && command -v "${CXX:-g++}"; } >/dev/null || echo g++
    libclang_works || echo libclang-dev
    command -v make >/dev/null || echo make
}

# Without dpkg-shlibdeps, cargo-deb only warns and leaves the libraries out of the dependencies.
missing_for_package() {
    missing_for_build
    command -v dpkg-shlibdeps >/dev/null || echo dpkg-dev
}

# The load of `./dev package --pgo` comes from a stock client.
missing_for_training() {
    missing_for_package
    # shellcheck source=tests/harness/clients.sh
    (. tests/harness/clients.sh && missing_tools python go) || exit
}

# What `./dev test` needs: stock clients, and a file system of its own, which only root mounts without help.
missing_for_tests() {
    missing_for_build
    # shellcheck source=tests/harness/clients.sh
    (. tests/harness/clients.sh && missing_tools python node go) || exit
    command -v git >/dev/null || echo git
    [ "$(id -u)" = 0 ] || command -v fusermount3 >/dev/null || echo fuse3
    command -v curl >/dev/null || echo curl
}

missing_for_all_tests() {
    missing_for_tests
    # shellcheck source=tests/harness/clients.sh
    (. tests/harness/clients.sh && missing_tools java) || exit
    command -v ip >/dev/null || echo iproute2
    command -v jq >/dev/null || echo jq
    command -v shellcheck >/dev/null || command -v micromamba >/dev/null || echo shellcheck
    command -v chromium >/dev/null || echo chromium
    PATH="$PATH:/usr/sbin" command -v nginx >/dev/null || echo nginx-light
    { command -v prometheus && command -v promtool; } >/dev/null || echo prometheus
    # shellcheck source=examples/ledger/postgres.sh
    (. examples/ledger/postgres.sh && postgres_programs >/dev/null) || echo postgresql
}

rustc_says() { rustc --version --verbose | sed -n "s/^$1: //p"; }

check_rust() {
    local version
    if ! command -v cargo >/dev/null; then
        echo "Rust is missing. Install it from https://rustup.rs (1.95 or later; that needs no root), then try again." >&2
        return 1
    fi
    version="$(cargo --version | cut -d' ' -f2)"
    [ "$(printf '1.95.0\n%s\n' "$version" | sort -V | head -n1)" = 1.95.0 ] && return
    if command -v rustup >/dev/null; then
        echo "Rust $version is too old: 1.95 or later is needed. Run: rustup update stable" >&2
    else
        echo "Rust $version is too old: 1.95 or later is needed. Install it from https://rustup.rs (that needs no root)." >&2
    fi
    return 1
}

# install_missing for_build|for_package|for_training|for_tests|for_all_tests
# Whatever is missing is said at once, because one may have to ask somebody else for it.
install_missing() {
    local packages complete=yes
    packages="$("missing_$1")"
    # shellcheck disable=SC2086 # a list of words
    install_packages $packages || complete=
    check_rust || complete=
    [ -n "$complete" ] || exit 1
    [ -z "$packages" ] || packages="$("missing_$1")"
    [ -z "$packages" ] || fail "These packages are installed and still do not work: $(echo "$packages" | tr '\n' ' ')"
}

# The shares of a first build's time, in thousandths. RocksDB's is a little low, because its first parts are its quickest.
rocksdb_work=200 crates_work=800
first_build_gib=2

# prepare_rocksdb quick|full: builds RocksDB once per machine and lets cargo link it (see build/rocksdb.sh).
prepare_rocksdb() {
    local version free_gib
    version="$(sed -n '/name = "librocksdb-sys"/{n;s/version = "\(.*\)"/\1/p}' Cargo.lock)"
    ROCKSDB_LIB_DIR="$(build/rocksdb.sh - "$version" "$cache" "$1" where)"
    export ROCKSDB_LIB_DIR ROCKSDB_STATIC=1
    prefer_static_libstdcxx
    [ ! -f "$ROCKSDB_LIB_DIR/librocksdb.a" ] || return 0
    say "The first build: downloads, RocksDB, then nsquorum. An estimate for this machine follows."
    free_gib="$(($(df --output=avail -k "$cache" | tail -n1) >> 20))"
    [ "$free_gib" -ge "$first_build_gib" ] ||
        fail "It needs $first_build_gib GiB in $cache, where $free_gib are free. XDG_CACHE_HOME chooses another place."
    # All that the build needs from the network, before the part that takes long.
    cargo fetch --locked --quiet --target "$(rustc_says host)"
    local sources=("${CARGO_HOME:-$HOME/.cargo}"/registry/src/*/librocksdb-sys-"$version")
    with_progress RocksDB "$rocksdb_work" "$crates_work" build/rocksdb.sh "${sources[0]}" "$version" "$cache" "$1" build
}

# RHEL 9's libstdc++ is older than Debian 12's. The linker looks beside RocksDB first, and finds only the static one.
prefer_static_libstdcxx() {
    local library work
    library="$("${CXX:-g++}" -print-file-name=libstdc++.a)"
    [ -f "$library" ] && [ ! -f "$ROCKSDB_LIB_DIR/libstdc++.a" ] || return 0
    mkdir -p "$ROCKSDB_LIB_DIR"
    work="$(mktemp -d -p "$ROCKSDB_LIB_DIR")"
    install -m 644 "$library" "$work/libstdc++.a"
    "${CXX:-g++}" -x c -O2 -fPIC -fvisibility=hidden -c build/arc4random.c -o "$work/arc4random.o"
    "$("${CXX:-g++}" -print-prog-name=ar)" rs "$work/libstdc++.a" "$work/arc4random.o"
    mv "$work/libstdc++.a" "$ROCKSDB_LIB_DIR/"
    rm -r "$work"
}

# prepare for_build|for_tests|for_all_tests
prepare() {
    install_missing "$1"
    prepare_rocksdb quick
}

# Without conda-forge, the shell linter is the system's. Debian 12 has this version.
# Later versions of actionlint do not build with Debian 12's Go.
declare -A tool_versions=([actionlint]=1.7.7 [cargo-deb]=3.8.0 [cargo-nextest]=0.9.132 [cargo-deny]=0.19.0 [shellcheck]=0.9.0)
# Without conda-forge, these two need the Go that tests/kubernetes needs.
tool_versions+=([helm]=4.2.0 [kustomize]=5.8.1)
declare -A conda_packages=([helm]=kubernetes-helm)
declare -A go_packages=(
    [actionlint]=github.com/rhysd/actionlint/cmd/actionlint
    [helm]=helm.sh/helm/v4/cmd/helm
    [kustomize]=sigs.k8s.io/kustomize/kustomize/v5
)

# Writes the bill of materials of a release.
tool_versions[syft]=1.44.0

# Without optimisation: the tools do little work themselves.
compile_tool() {
    CARGO_TARGET_DIR="$cache/tools/target" CARGO_PROFILE_DEV_DEBUG=0 cargo install --debug --quiet --locked "$@"
    rm -rf "$cache/tools/target"
}

# prepare_tool NAME: puts the pinned version on PATH. conda-forge has most ready, which saves minutes of compiling.
prepare_tool() {
    local version="${tool_versions[$1]}"
    local folder="$cache/tools/$1-$version"
    mkdir -p "$cache/tools/bin"
    if [ ! -x "$folder/bin/$1" ]; then
        say "installing $1 $version once"
        rm -rf "$folder"
        if [ "$1" = cargo-deb ]; then
            # The system's xz compresses instead of a library.
            compile_tool --root "$folder" --no-default-features "$1@$version"
        elif command -v micromamba >/dev/null &&
            micromamba create --quiet --yes --prefix "$folder" --override-channels -c conda-forge \
                "${conda_packages[$1]:-$1}=$version"; then
            :
        elif [ "$1" = syft ]; then
            fail "syft is too large to compile here. Install micromamba, which fetches it from conda-forge."
        elif [ "$1" = shellcheck ]; then
            command -v shellcheck >/dev/null || install_packages shellcheck
            return
        elif [ -n "${go_packages[$1]:-}" ]; then
            command -v go >/dev/null || install_packages golang-go
            GOBIN="$folder/bin" GOTOOLCHAIN=local go install "${go_packages[$1]}@v$version"
        else
            compile_tool --root "$folder" "$1@$version"
        fi
    fi
    ln -sfn "$folder/bin/$1" "$cache/tools/bin/$1"
}

# Tells tests and scripts where the programs of the release build are.
use_release() {
    export NSQUORUM_BIN="$CARGO_TARGET_DIR/release/nsquorum"
    export NSQUORUM_FAULTFS="$CARGO_TARGET_DIR/release/nsquorum-faultfs"
}

# compile_dist [CARGO FLAG]...
compile_dist() {
    CARGO_INCREMENTAL=0 with_progress nsquorum "$crates_work" 0 counting_crates --locked --profile dist -p nsquorum "$@"
}

# build_dist for_build|for_package: the optimised server, without a recorded profile. Sets NSQUORUM_BIN.
build_dist() {
    install_missing "$1"
    prepare_rocksdb full
    compile_dist
    export NSQUORUM_BIN="$CARGO_TARGET_DIR/dist/nsquorum"
    build/strip.sh "$NSQUORUM_BIN"
}

quick_flags=(--release --config build/quick.toml)
# An incremental build compiles a whole unit again if any of its functions has changed.
[ "${CARGO_INCREMENTAL:-}" != 1 ] || quick_flags+=(--config profile.release.codegen-units=256)
quick_profile=(--locked "${quick_flags[@]}")
# Always the whole workspace, so that the dependencies have the same features for every target and are built once.
quick_build=("${quick_profile[@]}" --workspace)

build_release() {
    with_progress nsquorum "$crates_work" 0 counting_crates "${quick_build[@]}" --bin nsquorum
    use_release
}

build_release_for_tests() {
    cargo build "${quick_build[@]}" --bins
    use_release
}

# names_profile FLAG ARGUMENT...: whether cargo's arguments choose a profile, with this flag or with --release.
names_profile() {
    local argument
    for argument in "${@:2}"; do
        case "$argument" in
            --) break ;;
            --release | -r | "$1" | "$1="*) return 0 ;;
        esac
    done
    return 1
}

# cargo_in_quick_build ARGUMENT...: tests and checks share the build of `./dev up`, unless they name a profile.
cargo_in_quick_build() {
    case "${1:-} ${2:-}" in
        "test "* | "check "* | "clippy "* | "doc "*)
            names_profile --profile "$@" || set -- "$1" "${quick_flags[@]}" "${@:2}"
            ;;
        "nextest run" | "nextest list")
            names_profile --cargo-profile "$@" || set -- "$1" "$2" "${quick_flags[@]}" "${@:3}"
            ;;
    esac
    exec cargo "$@"
}

# What plain cargo and rust-analyzer need to find RocksDB and the other builds, as commands for a shell.
print_environment() {
    local name
    for name in CARGO_TARGET_DIR ROCKSDB_LIB_DIR ROCKSDB_STATIC; do printf 'export %s=%q\n' "$name" "${!name}"; done
}
