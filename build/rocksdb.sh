#!/usr/bin/env bash
# Builds librocksdb.a once, from the sources inside the librocksdb-sys crate. `where` prints the folder that holds it,
# and `build` its progress as lines "DONE TOTAL". The variant `quick` is optimised less, and lacks what nsquorum never calls.
#
# Cargo would compile these 342 C++ files again for every profile and every clean clone.
# Most of that is header parsing, so the files are concatenated in groups ("unity build").
# A group that does not compile as one unit is split in two until it does.
set -euo pipefail

usage="usage: build/rocksdb.sh CRATE_SOURCE_DIR CRATE_VERSION CACHE_DIR quick|full where|build"
crate_dir="${1:?$usage}"
crate_version="${2:?$usage}"
cache_dir="${3:?$usage}"
optimisation=(-O2 -fPIC) unused=()
if [ "${4:?$usage}" = quick ]; then
    # The C API names the unused parts. With sections the linker drops those functions, and reports one that we do call.
    # xxHash forces inlining that -Og cannot do.
    optimisation=(-Og -DXXH_NO_INLINE_HINTS -fPIE -ffunction-sections -fdata-sections)
    unused=(tools/ test_util/transaction table/sst_file_dumper utilities/{agg_merge,backup,blob_db,cache_dump,cassandra,debug}
        utilities/{env_mirror,fault_injection,option_change,persistent_cache,secondary_index,simulator_cache,sorted_run}
        utilities/transactions/{lock,optimistic,pessimistic,transaction_,write_})
fi

compiler="${CXX:-g++}"
arch="$("$compiler" -dumpmachine | cut -d- -f1)"
case "$arch" in
    x86_64) cpu_flags=(-march=x86-64-v2 -msse4.2 -mpclmul) ;; # hardware CRC32C
    aarch64) cpu_flags=(-march=armv8-a+crc+crypto) ;;
    *) cpu_flags=() ;;
esac
flags=(-std=c++20 "${optimisation[@]}" -w -include cstdint -DNDEBUG -DHAVE_ALIGNED_NEW -DHAVE_UINT128_EXTENSION -DOS_LINUX
    -DROCKSDB_PLATFORM_POSIX -DROCKSDB_LIB_IO_POSIX -DROCKSDB_SCHED_GETCPU_PRESENT -DROCKSDB_AUXV_GETAUXVAL_PRESENT
    -DROCKSDB_FALLOCATE_PRESENT -DROCKSDB_RANGESYNC_PRESENT "${cpu_flags[@]}")
key="$(printf '%s\n' "$crate_version" "$("$compiler" -dumpfullversion)" "$arch" "${flags[@]}" "${unused[@]}" | sha256sum | cut -c1-16)"
out="$cache_dir/rocksdb-$key"
[ "${5:?$usage}" = build ] || { echo "$out" && exit; }
mkdir -p "$out"
# Two builds at once would take twice as long: the second one waits for the first.
exec 9>"$out/lock"
flock 9
[ ! -f "$out/librocksdb.a" ] || exit 0

work="$(mktemp -d "${TMPDIR:-/tmp}/rocksdb-build.XXXXXX")"
trap 'rm -rf "$work"' EXIT
cd "$crate_dir"
includes=(-I rocksdb/include -I rocksdb -I .)

grep -vf <(printf '^%s\n' util/build_version.cc "${unused[@]}") rocksdb_lib_sources.txt | tr -d '\r' | sed '/^ *$/d; s#^#rocksdb/#' >"$work/sources"
echo build_version.cc >>"$work/sources"
# Each group parses the headers again, so four large groups take the least processor time. They need more memory, and
# cannot keep many cores busy.
available_kb="$(sed -n 's/^MemAvailable: *\([0-9]*\) kB/\1/p' /proc/meminfo)"
group_files=16 compiler_kb=1700000
if [ "$4" = quick ] && [ "$available_kb" -ge 8000000 ] && [ "$(nproc)" -lt 8 ]; then
    group_files=76 compiler_kb=4000000
fi
# Neighbours in the list come from one directory, so clashes of names are rare.
split -l "$group_files" -d -a 3 "$work/sources" "$work/group."

cat >"$work/compile" <<'SCRIPT'
#!/usr/bin/env bash
# Compiles a group of files, then says how far all of them are.
set -euo pipefail
group="$1"; shift
compile() { # list-file object-stem; the remaining arguments are the compiler call
    local list="$1" stem="$2"; shift 2
    sed 's/.*/#include "&"/' "$list" >"$stem.cc"
    if "$@" -c "$stem.cc" -o "$stem.o" 2>"$stem.log"; then return; fi
    # 255 ends xargs: the other files would only take their time.
    if [ "$(wc -l <"$list")" -le 1 ]; then cat "$stem.log" >&2; exit 255; fi
    rm -f "$stem.o"
    local half=$(( ($(wc -l <"$list") + 1) / 2 ))
    head -n "$half" "$list" >"$list.a"; tail -n +"$((half + 1))" "$list" >"$list.b"
    compile "$list.a" "$stem.a" "$@"; compile "$list.b" "$stem.b" "$@"
}
compile "$group" "$group.unit" "$@"
touch "$group.done"
all=("${group%.*}".???) finished=("${group%.*}".???.done)
echo "${#finished[@]} ${#all[@]}"
SCRIPT
chmod +x "$work/compile"
# The kernel would kill the compilers that do not fit.
fitting=$((available_kb / compiler_kb))
jobs="$(nproc)"
[ "$jobs" -le "$fitting" ] || jobs=$((fitting > 0 ? fitting : 1))
echo 0 1
find "$work" -name 'group.???' -print0 |
    xargs -0 -P "$jobs" -I{} "$work/compile" {} "$compiler" "${flags[@]}" -I "$PWD" "${includes[@]}"
"$("$compiler" -print-prog-name=ar)" crs "$work/librocksdb.a" "$work"/*.o
mv "$work/librocksdb.a" "$out/librocksdb.a.tmp"
mv "$out/librocksdb.a.tmp" "$out/librocksdb.a" # only a complete library ever has this name
