use super::*;

fn file() -> Node {
    let content = Content::new(tempfile::tempfile().unwrap());
    Node::file(content, 0o600, (0, 0))
}

fn names(tree: &Tree, dir: u64) -> Vec<&str> {
    let names = tree.names(dir).unwrap().keys();
    names.map(|name| name.to_str().unwrap()).collect()
}

#[test]
fn names_are_durable_when_their_directory_was_synced() {
    let mut tree = Tree::new(false, (0, 0));
    let a = tree.add(ROOT, "a".as_ref(), file()).unwrap();
    tree.dir_synced(ROOT).unwrap();
    tree.rename((ROOT, "a".as_ref()), (ROOT, "b".as_ref()), true)
        .unwrap();
    let dir = tree
        .add(ROOT, "d".as_ref(), Node::dir(0o755, (0, 0)))
        .unwrap();
    tree.add(dir, "new".as_ref(), file()).unwrap();
    tree.file_synced();
    assert_eq!(names(&tree, ROOT), ["b", "d"]);
    assert!(tree.sweep().is_empty());
    assert_eq!(tree.path(a), PathBuf::from("/b"));
    assert_eq!(tree.lose(), 3 + 1);
    assert_eq!(tree.path(a), PathBuf::from("/a"));
    assert_eq!(names(&tree, ROOT), ["a"]);
    assert_eq!(tree.find(ROOT, "a".as_ref()).unwrap(), a);
    assert_eq!(
        tree.sweep().len(),
        1,
        "the new file; its directory, too, is gone"
    );
    assert!(tree.node(dir).is_err());
}

#[test]
fn on_a_disk_that_keeps_order_any_sync_makes_all_names_durable() {
    let mut tree = Tree::new(true, (0, 0));
    let dir = tree
        .add(ROOT, "d".as_ref(), Node::dir(0o755, (0, 0)))
        .unwrap();
    tree.add(dir, "one".as_ref(), file()).unwrap();
    tree.file_synced();
    tree.add(dir, "two".as_ref(), file()).unwrap();
    tree.lose();
    assert_eq!(names(&tree, dir), ["one"]);
}

#[test]
fn names_that_have_waited_long_enough_are_written_back() {
    let expire = Duration::from_secs(30);
    for ordered in [false, true] {
        let mut tree = Tree::new(ordered, (0, 0));
        let dir = Node::dir(0o755, (0, 0));
        let dir = tree.add(ROOT, "d".as_ref(), dir).unwrap();
        let now = Instant::now();
        tree.write_back(now + expire / 2, expire);
        tree.add(dir, "young".as_ref(), file()).unwrap();
        tree.node_mut(dir).unwrap().dirty = Some(now + expire / 2);
        tree.write_back(now + expire, expire);
        tree.lose();
        assert_eq!(names(&tree, ROOT), ["d"]);
        assert_eq!(names(&tree, dir).len(), usize::from(ordered));
    }
}

#[test]
fn a_removed_file_lives_while_it_is_open_or_its_name_is_durable() {
    let mut tree = Tree::new(false, (0, 0));
    let number = tree.add(ROOT, "a".as_ref(), file()).unwrap();
    tree.dir_synced(ROOT).unwrap();
    tree.opened(number);
    tree.remove(ROOT, "a".as_ref(), false).unwrap();
    assert_eq!(tree.remove(ROOT, "a".as_ref(), false), Err(Errno::ENOENT));
    assert!(tree.sweep().is_empty(), "durable");
    tree.dir_synced(ROOT).unwrap();
    assert!(tree.sweep().is_empty(), "open");
    tree.closed(number);
    assert_eq!(tree.sweep(), [number]);
}

#[test]
fn what_is_in_the_way_is_respected() {
    let mut tree = Tree::new(false, (0, 0));
    tree.add(ROOT, "a".as_ref(), file()).unwrap();
    let dir = tree
        .add(ROOT, "d".as_ref(), Node::dir(0o755, (0, 0)))
        .unwrap();
    tree.add(dir, "x".as_ref(), file()).unwrap();
    assert_eq!(
        tree.add(ROOT, "a".as_ref(), file()).err(),
        Some(Errno::EEXIST)
    );
    let (a, d) = ((ROOT, "a".as_ref()), (ROOT, "d".as_ref()));
    assert_eq!(tree.rename(a, d, true), Err(Errno::ENOTEMPTY));
    assert_eq!(tree.rename(d, a, false), Err(Errno::EEXIST));
    assert_eq!(tree.remove(ROOT, "d".as_ref(), true), Err(Errno::ENOTEMPTY));
    assert_eq!(tree.remove(ROOT, "d".as_ref(), false), Err(Errno::EISDIR));
    assert_eq!(tree.remove(ROOT, "a".as_ref(), true), Err(Errno::ENOTDIR));
}

#[test]
fn a_hard_link_counts_until_it_is_removed_or_lost() {
    let mut tree = Tree::new(false, (0, 0));
    let number = tree.add(ROOT, "a".as_ref(), file()).unwrap();
    tree.link(number, ROOT, "b".as_ref()).unwrap();
    tree.dir_synced(ROOT).unwrap();
    tree.link(number, ROOT, "c".as_ref()).unwrap();
    assert_eq!(tree.links(number), 3);
    tree.lose();
    assert_eq!(tree.links(number), 2);
    tree.remove(ROOT, "a".as_ref(), false).unwrap();
    assert_eq!(tree.links(number), 1);
}
