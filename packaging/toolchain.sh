# shellcheck shell=bash
# For packaging/build: the compilers for a release, from conda-forge. They link against an old C
# library, whatever the system that runs them has, and they build for either architecture.

rust_release=1.94.0
# Debian 10 and RHEL 8 have it. An older one lacks C11's threads, which librdkafka uses.
oldest_libc=2.28

# use_toolchain MACHINE PREFIX: installs the compilers in PREFIX, unless they are there, and makes
# cargo use them. MACHINE is x86_64 or aarch64.
use_toolchain() {
  local machine=$1 prefix=$2 builder one platform tools variable
  builder=$(uname -m)
  local packages=("rust=$rust_release" "rust-std-$machine-unknown-linux-gnu=$rust_release")
  # Build scripts and macros run here, and need a compiler for this machine too.
  for one in $(printf '%s\n' "$builder" "$machine" | sort -u); do
    platform=linux-${one/x86_64/64}
    packages+=("gcc_impl_$platform=14" "gxx_impl_$platform=14" "sysroot_$platform=$oldest_libc")
    tools=$prefix/bin/$one-conda-linux-gnu
    variable=${one}_unknown_linux_gnu
    export "CARGO_TARGET_${variable^^}_LINKER=$tools-gcc"
    export "CC_$variable=$tools-gcc" "CXX_$variable=$tools-g++" "AR_$variable=$tools-ar"
  done
  if [ ! -e "$prefix/complete" ]; then
    micromamba create -q -y -p "$prefix" --override-channels -c conda-forge \
      "${packages[@]}" make patchelf 'python>=3.11' >&2
    touch "$prefix/complete"
  fi
  PATH=$prefix/bin:$PATH
  # librdkafka's own build reads these.
  tools=$prefix/bin/$machine-conda-linux-gnu
  export CC=$tools-gcc CXX=$tools-g++ AR=$tools-ar RANLIB=$tools-ranlib NM=$tools-nm
  export STRIP=$tools-strip OBJDUMP=$tools-objdump LD=$tools-ld
  export QEMU_LD_PREFIX=$prefix/$machine-conda-linux-gnu/sysroot
  QEMU_SET_ENV=LD_LIBRARY_PATH=$(dirname "$("$CC" -print-libgcc-file-name)")
  export QEMU_SET_ENV
}
