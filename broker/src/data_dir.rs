//! Keeps other users out of the data directory, which has the records and the SCRAM keys.

use std::fs;
use std::path::Path;

use broker_runtime::storage::disk::make_private;

/// What the directory may hold if it is the broker's alone. The last is at the top of a volume.
const OWN_ENTRIES: [&str; 3] = ["log", "meta", "lost+found"];

/// Makes the directory private, unless it also holds something else, as `--data-dir .` may. The
/// broker's folders in it are private in any case.
pub fn protect(dir: &Path) {
    let is_own = |entry: fs::DirEntry| OWN_ENTRIES.iter().any(|own| entry.file_name() == *own);
    if fs::read_dir(dir).is_ok_and(|entries| entries.flatten().all(is_own)) {
        make_private(dir);
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use broker_runtime::storage::Storage as _;
    use broker_runtime::storage::disk::Disk;

    use super::*;

    /// The modes of a directory from an earlier release, and of its `meta`, after a start.
    fn modes_after_start(entries: &[&str]) -> [u32; 2] {
        let dir = tempfile::tempdir().unwrap();
        for name in entries {
            let path = dir.path().join(name);
            fs::create_dir_all(&path).unwrap();
            fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
        }
        Disk.create_dir_all(&dir.path().join("meta")).unwrap();
        protect(dir.path());
        ["", "meta"].map(|name| {
            dir.path()
                .join(name)
                .metadata()
                .unwrap()
                .permissions()
                .mode()
                & 0o777
        })
    }

    #[test]
    fn only_what_is_the_brokers_becomes_private() {
        assert_eq!(modes_after_start(&[""]), [0o700, 0o700]);
        assert_eq!(modes_after_start(&["", "log", "meta"]), [0o700, 0o700]);
        assert_eq!(modes_after_start(&["", "meta", "shared"]), [0o755, 0o700]);
    }
}
