//! Stops a build for another system than Linux, before hundreds of errors about system calls.
//! The package `harness` runs this script too.

fn main() {
    println!("cargo::rerun-if-env-changed=CARGO_CFG_TARGET_OS");
    if std::env::var("CARGO_CFG_TARGET_OS").is_ok_and(|system| system != "linux") {
        println!(
            "cargo::error=The harness and the nemesis need Linux, so on this system use their \
             container image, which `docker build -t harness -f packaging/harness.Dockerfile .` \
             builds (see docs/container-image.md)."
        );
    }
}
