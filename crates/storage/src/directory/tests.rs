use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use nsquorum_environment::{Environment, ManualClock, WallTime};
use nsquorum_ids::{NodeId, NodeIncarnation};

use super::former::MOVED;
use super::names::FORMER_FOLDER;
use super::*;
use crate::held_directory::{DataDirectory, NodeDirectory};
use crate::options::StoreOptions;

fn options(path: &Path) -> StoreOptions {
    let environment = Environment::manual(ManualClock::new(WallTime::default()).into(), 7);
    StoreOptions::new(path, environment)
}

#[test]
fn a_node_that_founds_with_others_keeps_what_they_found() {
    let parent = tempfile::tempdir().unwrap();
    let together = StoreOptions {
        founding: Founding::Together,
        ..options(parent.path())
    };
    let alone = DataDirectory::open(&options(&parent.path().join("alone"))).unwrap();
    assert_eq!(alone.identity().node.get(), 1);
    assert!(alone.identity().cluster.is_some());

    let path = parent.path().join("together");
    let together = StoreOptions {
        directory: path.clone(),
        ..together
    };
    let first = NodeDirectory::open(&together).unwrap().identity().clone();
    assert_eq!(first.cluster, None);
    let mut directory = NodeDirectory::open(&together).unwrap();
    assert_eq!(
        directory.identity().node,
        first.node,
        "the number stays while the cluster is looked for"
    );
    let members = vec![Member {
        node: first.node.get(),
        address: "10.0.0.1:4170".into(),
    }];
    let cluster = ClusterId::new([3; 16]);
    directory.found(cluster, members.clone()).unwrap();
    drop(directory);
    let found = Identity::read(&path).unwrap();
    assert_eq!((found.cluster, found.members), (Some(cluster), members));
    assert_eq!((found.node, found.incarnation.start()), (first.node, 2));

    let text = fs::read_to_string(path.join(IDENTITY_FILE)).unwrap();
    fs::write(path.join(IDENTITY_FILE), text.replace("10.0.0.1", "10.0.0.2")).unwrap();
    assert!(
        matches!(Identity::read(&path), Err(StorageError::Corrupt { .. })),
        "the checksum covers the members"
    );
}

#[test]
fn a_new_directory_gets_an_identity_and_each_start_raises_the_incarnation() {
    let parent = tempfile::tempdir().unwrap();
    let path = parent.path().join("deep").join("data");
    let first = DataDirectory::open(&options(&path)).unwrap().identity().clone();
    assert_eq!((first.node.get(), first.incarnation.start()), (1, 1));
    let other = StoreOptions {
        founding: Founding::Together,
        ..options(&path)
    };
    let second = DataDirectory::open(&other).unwrap().identity().clone();
    assert_eq!(
        second,
        Identity {
            incarnation: second.incarnation,
            ..first
        }
    );
    assert_eq!(second.incarnation.start(), 2);
}

#[test]
fn other_users_cannot_look_into_a_new_directory() {
    let parent = tempfile::tempdir().unwrap();
    let path = parent.path().join("data");
    drop(DataDirectory::open(&options(&path)).unwrap());
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(&path), 0o700);
    assert_eq!(mode(&path.join(IDENTITY_FILE)), 0o600);
}

#[test]
fn a_directory_in_use_is_refused_with_its_holder() {
    let parent = tempfile::tempdir().unwrap();
    let held = DataDirectory::open(&options(parent.path())).unwrap();
    let error = DataDirectory::open(&options(parent.path())).unwrap_err();
    let StorageError::InUse { holder, .. } = &error else {
        panic!("{error}")
    };
    assert_eq!(&**holder, format!("process {}", std::process::id()));
    assert!(error.is_retryable());
    assert_eq!(
        DirectoryLock::refuse_held(parent.path()).unwrap_err().to_string(),
        error.to_string()
    );
    drop(held);
    DirectoryLock::refuse_held(parent.path()).unwrap();
    DataDirectory::open(&options(parent.path())).unwrap();

    let empty = tempfile::tempdir().unwrap();
    DirectoryLock::refuse_held(empty.path()).unwrap();
    assert_eq!(fs::read_dir(empty.path()).unwrap().count(), 0, "it is only looked at");
}

#[test]
fn a_foreign_directory_is_refused_and_left_alone() {
    for (name, word) in [
        ("thesis.tex", "thesis.tex"),
        ("nsqd.dat", "stock nsqd"),
        ("t.diskqueue.meta.dat", "stock nsqd"),
    ] {
        let parent = tempfile::tempdir().unwrap();
        fs::write(parent.path().join(name), "x").unwrap();
        let error = DataDirectory::open(&options(parent.path())).unwrap_err();
        assert!(
            matches!(error, StorageError::Foreign { .. }) && error.to_string().contains(word),
            "{error}"
        );
        assert_eq!(
            fs::read_dir(parent.path()).unwrap().count(),
            1,
            "something was written into it"
        );
    }
}

#[test]
fn where_neighbours_are_allowed_they_are_left_alone_and_data_are_still_refused() {
    let with_neighbours = |path: &std::path::Path| StoreOptions {
        neighbours: Neighbours::Allowed,
        ..options(path)
    };
    let parent = tempfile::tempdir().unwrap();
    fs::write(parent.path().join("thesis.tex"), "x").unwrap();
    drop(DataDirectory::open(&with_neighbours(parent.path())).unwrap());
    let again = DataDirectory::open(&options(parent.path())).unwrap();
    assert_eq!(
        again.identity().incarnation.start(),
        2,
        "who has an identity is known, whatever lies beside it"
    );
    assert_eq!(fs::read(parent.path().join("thesis.tex")).unwrap(), b"x");
    for (name, word) in [
        ("nsqd.dat", "stock nsqd"),
        ("t:c.diskqueue.000000.dat", "stock nsqd"),
        ("db", "db"),
    ] {
        let parent = tempfile::tempdir().unwrap();
        fs::write(parent.path().join("thesis.tex"), "x").unwrap();
        fs::write(parent.path().join(name), "x").unwrap();
        let error = DataDirectory::open(&with_neighbours(parent.path())).unwrap_err();
        assert!(
            matches!(error, StorageError::Foreign { .. }) && error.to_string().contains(word),
            "{error}"
        );
        assert_eq!(
            fs::read_dir(parent.path()).unwrap().count(),
            2,
            "something was written into it"
        );
    }
}

#[test]
fn a_start_that_died_before_the_identity_was_written_can_be_repeated() {
    let parent = tempfile::tempdir().unwrap();
    fs::write(parent.path().join(LOCK_FILE), "1\n").unwrap();
    fs::write(parent.path().join("nsquorum.json.tmp"), "{").unwrap();
    assert_eq!(
        DataDirectory::open(&options(parent.path()))
            .unwrap()
            .identity()
            .incarnation
            .start(),
        1
    );
}

#[test]
fn every_changed_byte_of_the_identity_is_found_or_harmless() {
    let parent = tempfile::tempdir().unwrap();
    let identity = DataDirectory::open(&options(parent.path())).unwrap().identity().clone();
    let path = parent.path().join(IDENTITY_FILE);
    let good = fs::read(&path).unwrap();
    for bit in 0..good.len() * 8 {
        let mut bad = good.clone();
        bad[bit / 8] ^= 1 << (bit % 8);
        fs::write(&path, &bad).unwrap();
        match Identity::read(parent.path()) {
            Ok(found) => assert_eq!(found, identity, "bit {bit}"),
            Err(error) => assert_eq!(error.class(), crate::ErrorClass::Data, "bit {bit}: {error}"),
        }
    }
}

#[test]
fn the_ballast_is_made_once_and_given_up() {
    let parent = tempfile::tempdir().unwrap();
    make_ballast(parent.path(), 1 << 16).unwrap();
    make_ballast(parent.path(), 1 << 20).unwrap();
    let path = parent.path().join(BALLAST_FILE);
    assert_eq!(fs::metadata(&path).unwrap().len(), 1 << 16);
    free_ballast(parent.path()).unwrap();
    free_ballast(parent.path()).unwrap();
    assert!(!path.exists());
}

#[test]
fn a_start_without_space_gives_up_the_ballast() {
    let parent = tempfile::tempdir().unwrap();
    drop(DataDirectory::open(&options(parent.path())).unwrap());
    make_ballast(parent.path(), 1 << 16).unwrap();
    drop(
        DataDirectory::open(&StoreOptions {
            refuse_all_below_bytes: 0,
            ..options(parent.path())
        })
        .unwrap(),
    );
    assert!(parent.path().join(BALLAST_FILE).exists());
    drop(
        DataDirectory::open(&StoreOptions {
            refuse_all_below_bytes: u64::MAX,
            ..options(parent.path())
        })
        .unwrap(),
    );
    assert!(!parent.path().join(BALLAST_FILE).exists());
}

#[test]
fn a_node_whose_database_is_gone_does_not_start_again() {
    let parent = tempfile::tempdir().unwrap();
    let open = || crate::RocksStore::open(options(parent.path()));
    drop(DataDirectory::open(&options(parent.path())).unwrap()); // A start that died before there was a database.
    drop(open().unwrap());
    drop(open().unwrap());
    fs::remove_dir_all(parent.path().join(DATABASE_FOLDER)).unwrap();
    let before = fs::read(parent.path().join(IDENTITY_FILE)).unwrap();
    let error = open().unwrap_err();
    assert_eq!(error.class(), crate::ErrorClass::Lost, "{error}");
    assert_eq!(fs::read(parent.path().join(IDENTITY_FILE)).unwrap(), before);
}

#[test]
fn a_retired_directory_says_why_at_every_start() {
    let parent = tempfile::tempdir().unwrap();
    drop(DataDirectory::open(&options(parent.path())).unwrap());
    retire(parent.path(), "node 7 has seen a later start".into()).unwrap();
    for _ in 0..2 {
        let error = DataDirectory::open(&options(parent.path())).unwrap_err();
        assert!(
            error.class() == crate::ErrorClass::Lost && error.to_string().contains("node 7 has seen"),
            "{error}"
        );
    }
}

#[test]
fn a_copy_of_a_directory_repeats_the_count_of_starts_but_not_the_incarnation() {
    let parent = tempfile::tempdir().unwrap();
    let (original, copy) = (parent.path().join("original"), parent.path().join("copy"));
    drop(DataDirectory::open(&options(&original)).unwrap());
    fs::create_dir(&copy).unwrap();
    fs::copy(original.join(IDENTITY_FILE), copy.join(IDENTITY_FILE)).unwrap();
    let open = |path: &Path, seed| {
        let environment = Environment::manual(ManualClock::new(WallTime::default()).into(), seed);
        DataDirectory::open(&StoreOptions::new(path, environment))
            .unwrap()
            .identity()
            .incarnation
    };
    let (first, second) = (open(&original, 1), open(&copy, 2));
    assert_eq!((first.start(), second.start()), (2, 2));
    assert_ne!(first, second);
}

#[test]
fn the_incarnations_of_peers_are_read_as_they_were_written_or_refused() {
    let parent = tempfile::tempdir().unwrap();
    assert_eq!(read_peer_incarnations(parent.path()).unwrap(), PeerIncarnations::new());
    let incarnation = NodeIncarnation::of_start;
    let last = PeerIncarnations::from([
        (NodeId::new(1), incarnation(3, 7)),
        (NodeId::new(u64::MAX), incarnation(u32::MAX, u32::MAX)),
    ]);
    write_peer_incarnations(parent.path(), &last).unwrap();
    assert_eq!(read_peer_incarnations(parent.path()).unwrap(), last);
    let path = parent.path().join(PEER_INCARNATIONS_FILE);
    let good = fs::read(&path).unwrap();
    for bit in 0..good.len() * 8 {
        let mut bad = good.clone();
        bad[bit / 8] ^= 1 << (bit % 8);
        fs::write(&path, &bad).unwrap();
        match read_peer_incarnations(parent.path()) {
            Ok(found) => assert_eq!(found, last, "bit {bit}"),
            Err(error) => assert_eq!(error.class(), crate::ErrorClass::Data, "bit {bit}: {error}"),
        }
    }
}

/// A member of a cluster that has had a database.
fn member(path: &Path) -> Identity {
    drop(crate::RocksStore::open(options(path)).unwrap());
    Identity::read(path).unwrap()
}

fn take(path: &Path, retired_for: Duration, now: WallTime) -> Option<UnusableDirectory> {
    let environment = Environment::manual(ManualClock::new(now).into(), 7);
    UnusableDirectory::take_if_unusable(path, retired_for, &environment).unwrap()
}

fn take_damaged(path: &Path) -> Option<UnusableDirectory> {
    take(path, Duration::MAX, WallTime::default())
}

#[test]
fn a_damaged_directory_becomes_that_of_a_new_node_and_keeps_what_it_had() {
    let parent = tempfile::tempdir().unwrap();
    let path = parent.path();
    let former = member(path);
    assert!(take_damaged(path).is_none());
    note_damage(path, "a bit").unwrap();
    let unusable = take_damaged(path).unwrap();
    assert_eq!((unusable.why(), unusable.former()), ("a bit", &former));
    let new = unusable.new_identity().node;
    assert_ne!(new, former.node);
    unusable.become_new_node(Vec::new()).unwrap();

    assert!(take_damaged(path).is_none());
    let store = crate::RocksStore::open(options(path)).unwrap();
    assert_eq!((store.identity().node, store.identity().cluster), (new, former.cluster));
    drop(store);
    assert_eq!(former_nodes(path).unwrap(), [former.node]);
    let kept = path.join(FORMER_FOLDER).join(former.node.to_string());
    let store = crate::RocksStore::open(options(&kept)).expect("a directory of its own");
    assert_eq!(store.identity().node, former.node);
    drop(store);
    delete_former_node(path, former.node).unwrap();
    assert_eq!(former_nodes(path).unwrap(), []);
}

/// The new identity is written last: until then the directory is the former node's.
#[test]
fn a_crash_while_a_directory_changes_its_node_is_noticed() {
    for moved in 0..=MOVED.len() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path();
        let former = member(path);
        note_damage(path, "a bit").unwrap();
        let folder = path.join(FORMER_FOLDER).join(former.node.to_string());
        create_folder(&folder).unwrap();
        for name in &MOVED[..moved] {
            drop(fs::rename(path.join(name), folder.join(name)));
        }
        let again = take_damaged(path).unwrap_or_else(|| panic!("not after {moved} steps"));
        assert_eq!(again.former(), &former);
        again.keep().unwrap();
        let store = crate::RocksStore::open(options(path)).expect("all is there again");
        assert_eq!(store.identity().node, former.node);
        drop(store);
        let again = take_damaged(path).expect("the note is there again, too");
        again.become_new_node(Vec::new()).unwrap();
        let store = crate::RocksStore::open(options(path)).unwrap();
        assert_ne!(store.identity().node, former.node);
        assert!(folder.join(DATABASE_FOLDER).join("CURRENT").exists());
    }
}

#[test]
fn an_older_copy_is_kept_for_a_while() {
    let parent = tempfile::tempdir().unwrap();
    let path = parent.path();
    member(path);
    retire(path, "older".to_owned()).unwrap();
    let retired = fs::metadata(path.join(IDENTITY_FILE)).unwrap().modified().unwrap();
    let later = |seconds| {
        let now = retired + Duration::from_secs(seconds);
        let now = now.duration_since(std::time::UNIX_EPOCH).unwrap();
        WallTime::from_nanos(u64::try_from(now.as_nanos()).unwrap())
    };
    let minute = Duration::from_secs(60);
    assert!(take(path, minute, later(59)).is_none());
    assert_eq!(take(path, minute, later(61)).unwrap().why(), "older");
}

#[test]
fn a_node_that_was_killed_while_it_asked_and_then_repaired_keeps_its_data() {
    let parent = tempfile::tempdir().unwrap();
    let path = parent.path();
    member(path);
    note_damage(path, "a bit").unwrap();
    drop(take_damaged(path).unwrap());
    super::former::forget_damage(path).unwrap();
    assert!(take_damaged(path).is_none());
}

#[test]
fn a_member_whose_identity_is_damaged_still_knows_its_cluster() {
    let parent = tempfile::tempdir().unwrap();
    let path = parent.path();
    let former = member(path);
    note_start(path, &former).unwrap();
    fs::write(path.join(IDENTITY_FILE), "{").unwrap();
    assert_eq!(take_damaged(path).unwrap().former(), &former);

    mark_unfinished(path, former, "nsquorum recover").unwrap();
    fs::write(path.join(IDENTITY_FILE), "{").unwrap();
    assert!(take_damaged(path).is_none(), "it has left that cluster");
}

/// As a release with directory format 1 wrote it.
const FIRST_IDENTITY: &str = r#"{
  "product": "nsquorum", "format": 1, "cluster": "52fe2b41fd8fff2f36a3dc9d212a74e1",
  "node": 5854360107, "incarnation": 2,
  "members": [
    {"node": 4607684350, "address": "127.0.0.1:27214"},
    {"node": 5854360107, "address": "127.0.0.1:27204"},
    {"node": 9191304078, "address": "127.0.0.1:27224"}
  ],
  "crc32c": "69c39f52"
}"#;

#[test]
fn an_identity_of_format_1_is_read_and_written_in_the_present_format_by_the_next_start() {
    let parent = tempfile::tempdir().unwrap();
    let (path, file) = (parent.path(), parent.path().join(IDENTITY_FILE));
    member(path);
    fs::write(&file, FIRST_IDENTITY).unwrap();
    // What a migration leaves behind that was cut off before its rename.
    fs::write(path.join(durable::temporary_name(IDENTITY_FILE)), "{\"product\": \"nsq").unwrap();
    let first = Identity::read(path).unwrap();
    assert_eq!((first.node.get(), first.members.len()), (5_854_360_107, 3));
    assert_eq!(fs::read_to_string(&file).unwrap(), FIRST_IDENTITY);

    let started = DataDirectory::open(&options(path)).unwrap().identity().clone();
    note_start(path, &started).unwrap();
    assert_eq!(crate::stated_version(&fs::read(&file).unwrap()), Some(2));
    let incarnation = Identity::read(path).unwrap().incarnation;
    assert_eq!(incarnation.start(), 3);
    assert_eq!(Identity::read(path).unwrap(), Identity { incarnation, ..first });
}

#[test]
fn a_directory_of_format_1_that_is_damaged_or_has_lost_its_database_is_refused() {
    let parent = tempfile::tempdir().unwrap();
    let open = |identity: &str| {
        fs::write(parent.path().join(IDENTITY_FILE), identity).unwrap();
        DataDirectory::open(&options(parent.path())).unwrap_err()
    };
    assert!(matches!(open(FIRST_IDENTITY), StorageError::Lost { .. }));
    assert!(matches!(
        open(&FIRST_IDENTITY.replace("27214", "27215")),
        StorageError::Corrupt { .. }
    ));
}

#[test]
fn a_file_of_a_later_release_is_not_taken_for_damage_and_nothing_is_changed() {
    let json = br#"{"format": 99, "new": 1}"#.to_vec();
    let mut mark = [b"NSQS\x02".as_slice(), &[0; 23]].concat();
    mark.extend(crc32c::crc32c(&mark).to_le_bytes());
    for (name, content) in [
        (IDENTITY_FILE, &json),
        (names::SPARE_IDENTITY_FILE, &json),
        (PEER_INCARNATIONS_FILE, &json),
        (SYNCED_FILE, &mark),
    ] {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path();
        note_start(path, &member(path)).unwrap();
        fs::write(path.join(name), content).unwrap();
        fs::remove_file(path.join(LOCK_FILE)).unwrap();
        let files = || {
            let paths = fs::read_dir(path).unwrap().map(|item| item.unwrap().path());
            paths
                .map(|path| (fs::read(&path).ok(), path))
                .collect::<std::collections::BTreeSet<_>>()
        };
        let before = files();
        assert!(take_damaged(path).is_none(), "{name}");
        let errors = [
            DataDirectory::open(&options(path)).unwrap_err(),
            crate::inspect::StoppedNode::hold(path).unwrap_err(),
        ];
        for error in errors.map(|error| error.to_string()) {
            assert!(
                error.contains("written by a later release") && error.contains(name),
                "{error}"
            );
        }
        assert_eq!(files(), before, "{name}");
    }
}

#[test]
fn starts_that_no_peer_has_seen_do_not_count_once_the_first_node_has_had_a_peer() {
    let parent = tempfile::tempdir().unwrap();
    let starts_on_disk = || member(parent.path()).incarnation.start();
    assert_eq!([starts_on_disk(), starts_on_disk()], [1, 2]);
    let peers = PeerIncarnations::from([(NodeId::new(2), NodeIncarnation::of_start(1, 0))]);
    write_peer_incarnations(parent.path(), &peers).unwrap();
    assert_eq!([starts_on_disk(), starts_on_disk()], [2, 2]);
}

#[test]
fn a_member_whose_database_cannot_be_found_in_its_folder_may_join_as_a_new_node() {
    let parent = tempfile::tempdir().unwrap();
    let database = parent.path().join(DATABASE_FOLDER);
    member(parent.path());
    fs::remove_file(database.join("CURRENT")).unwrap();
    take_damaged(parent.path()).unwrap().keep().unwrap();
    fs::remove_dir_all(database).unwrap();
    assert!(take_damaged(parent.path()).is_none(), "the folder may come back");
    assert!(take(parent.path(), Duration::ZERO, WallTime::default()).is_some());
}

#[test]
fn a_name_that_a_neighbour_has_taken_moves_the_data_into_a_folder_for_good() {
    let chosen = |names: &[&str]| {
        let parent = tempfile::tempdir().unwrap();
        names
            .iter()
            .for_each(|name| fs::write(parent.path().join(name), "mine").unwrap());
        let directory = super::directory_among_neighbours(parent.path()).unwrap();
        directory.strip_prefix(parent.path()).unwrap().display().to_string()
    };
    for name in ["db", "LOCK", "peers.json", "nsqd.nsquorum"] {
        assert_eq!(chosen(&[name]), "nsqd.nsquorum", "{name}");
    }
    for names in [
        ["app.rb", "log"],
        ["db", "nsquorum.json"],
        ["db", "graveyard"],
        ["db", "synced"],
        ["db", "nsqd.dat"],
    ] {
        assert_eq!(chosen(&names), "", "{names:?}");
    }
}
