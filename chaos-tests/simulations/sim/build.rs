//! Build script of the simulator: it exports the replacement of `getrandom` (`src/libc_overrides.rs`), so that code
//! which looks that function up by name gets it too.

fn main() {
    println!("cargo:rustc-link-arg-bin=sim=-Wl,--export-dynamic-symbol=getrandom");
    println!("cargo:rerun-if-changed=build.rs");
}
