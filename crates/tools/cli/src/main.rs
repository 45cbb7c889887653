//! The program `regency`. Its code is a library, which Cargo compiles while it still optimizes the master.

// See `docs/adr/0022-commit-latency.md`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    regency::main()
}
