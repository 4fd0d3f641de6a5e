//! The reference broker as a target file, with a supporting service.

use std::path::{Path, PathBuf};

const SHIPPED: &str = include_str!("../../../targets/reference/target.toml");
const PROGRAM: &str = r#""{{ env.BROKER | default('../../target/debug/broker') }}","#;

/// Writes the shipped file for this harness, which can act as the broker and as a service. With
/// `image`, the harness is that image's `/broker`.
pub fn write(dir: &Path, harness: &Path, image: Option<&str>) -> PathBuf {
    assert!(SHIPPED.contains(PROGRAM));
    let program = image.map_or(harness.display().to_string(), |_| "/broker".to_owned());
    let mut text = SHIPPED.replace(PROGRAM, "'broker',");
    text += &image.map_or(String::new(), |image| format!("image = '{image}'\n"));
    text += &format!(
        "entrypoint = ['{program}']
         [[service]]
         name = 'store'
         port = 7000
         entrypoint = ['{program}', 'agent', 'echo', '--port=7000', '--data={{{{ data }}}}']\n"
    );
    let path = dir.join("target.toml");
    std::fs::write(&path, text).expect("written");
    path
}
