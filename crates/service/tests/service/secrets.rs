//! Secrets and registry passwords: encrypted at rest, and under a key that can be rotated.

use std::ops::ControlFlow;

use bessemer_duties::{EncryptionKey, Owner};
use bessemer_engine::{read_logins, read_security};
use bessemer_harness::World;
use bessemer_model::KeyId;
use bessemer_model::limits::{SECRET_BYTES_MAX, SECRET_NAME_BYTES_MAX};
use bessemer_model::work::Login;
use bessemer_seam::consensus::Consensus;
use bessemer_seam::kv::Table;
use bessemer_service::{Caller, Freshness, KeyMissing, Rotated, ServiceError};

const VALUE: &str = "correct horse\nbattery é";

fn key(number: u8) -> EncryptionKey {
    EncryptionKey::new([number; 32])
}

fn set_keys(world: &World, numbers: &[u8]) {
    world.service.keyring().replace(numbers.iter().copied().map(key).collect());
}

fn with_keys(numbers: &[u8]) -> World {
    let world = World::start();
    set_keys(&world, numbers);
    world
}

fn group(world: &World) -> &dyn Consensus {
    &*world.node
}

async fn put(world: &World, name: &str, value: &str) -> Result<(), ServiceError> {
    world.service.put_secret(Caller::admin(), &world.project, name, value, None).await
}

async fn log_in(world: &World) -> Result<(), ServiceError> {
    let login = Login { user: "u".into(), password: VALUE.into() };
    let put = world.service.put_login(Caller::admin(), &world.project, "r.test", &login, None);
    put.await.map(drop)
}

async fn rotate(world: &World, force: bool) -> Result<Rotated, ServiceError> {
    world.service.rotate_key(Caller::admin(), force).await
}

/// The key of each secret.
async fn listed(world: &World) -> Vec<(String, KeyId)> {
    let all = world.service.secrets(Caller::admin(), &world.project, Freshness::Current).await;
    all.unwrap().into_iter().map(|one| (one.name.into(), one.key.expect("a key"))).collect()
}

/// What this node's keys make of the stored secret.
fn value(world: &World, name: &str) -> Option<Box<str>> {
    let project = &world.project;
    let rows = group(world).find(|rows| read_security::secrets(rows, project, "", 100)).unwrap();
    let row = rows.into_iter().find(|row| &*row.name == name).expect("the secret");
    world.service.keyring().decrypt(Owner::Secret { project, name }, &row.ciphertext)
}

/// The stored login's key, and what this node makes of its password.
fn password(world: &World) -> (Option<KeyId>, Option<Box<str>>) {
    let row =
        group(world).find(|rows| read_logins::logins(rows, &world.project)).unwrap().remove(0);
    let login = world.service.keyring().decrypt_login(&world.project, &row);
    (KeyId::of(&row.sealed), login.map(|login| login.password))
}

fn state_contains(world: &World, text: &str) -> bool {
    let has = |bytes: &[u8]| bytes.windows(text.len()).any(|part| part == text.as_bytes());
    let mut is_found = false;
    for table in Table::ALL {
        let scanned = group(world).find(|rows| {
            rows.scan(table, &[], &[0xff; 64], &mut |key, value| {
                is_found |= has(key) || has(value);
                ControlFlow::Continue(())
            })
        });
        scanned.unwrap();
    }
    is_found
}

#[tokio::test]
async fn a_secret_is_set_replaced_listed_and_deleted_but_never_in_clear_text() {
    let world = with_keys(&[1]);
    let (service, admin, project) = (&world.service, Caller::admin(), &world.project);
    put(&world, "DB_PASSWORD", "an earlier value").await.unwrap();
    // A retry is the same request; another value under the same key is not.
    for _ in 0..2 {
        service.put_secret(admin, project, "DB_PASSWORD", VALUE, Some("k")).await.unwrap();
    }
    service.put_secret(admin, project, "DB_PASSWORD", "other", Some("k")).await.unwrap_err();
    log_in(&world).await.unwrap();
    assert_eq!(value(&world, "DB_PASSWORD").as_deref(), Some(VALUE));
    assert_eq!(password(&world), (Some(key(1).id()), Some(VALUE.into())));
    assert_eq!(listed(&world).await, [("DB_PASSWORD".to_owned(), key(1).id())]);
    assert!(state_contains(&world, "DB_PASSWORD"), "the scan reaches secrets");
    assert!(!state_contains(&world, "correct horse") && !state_contains(&world, "earlier"));

    service.delete_secret(admin, project, "DB_PASSWORD", None).await.unwrap();
    assert_eq!(listed(&world).await, []);
    let again = service.delete_secret(admin, project, "DB_PASSWORD", None).await;
    assert_eq!(again.unwrap_err().code(), "SecretMissing");
}

#[tokio::test]
async fn bad_names_and_values_are_refused_without_being_repeated() {
    let world = with_keys(&[1]);
    let (name_max, value_max) = ("N".repeat(SECRET_NAME_BYTES_MAX), "v".repeat(SECRET_BYTES_MAX));
    for (name, value, code) in [
        ("", "hunter2", "SecretInvalid"),
        ("1A", "hunter2", "SecretInvalid"),
        ("A-B", "hunter2", "SecretInvalid"),
        ("É", "hunter2", "SecretInvalid"),
        ("A=hunter2", "v", "SecretInvalid"),
        (&format!("{name_max}N"), "hunter2", "SecretInvalid"),
        ("A", "hunter2\0", "SecretInvalid"),
        ("A", "", "LengthOutOfRange"),
        ("A", &format!("{value_max}v"), "LengthOutOfRange"),
    ] {
        let error = put(&world, name, value).await.unwrap_err();
        assert_eq!(error.code(), code, "{name}");
        assert!(!format!("{error} {error:?}").contains("hunter2"), "{error}");
    }
    assert!(listed(&world).await.is_empty() && !state_contains(&world, "hunter2"));
    put(&world, &name_max, &value_max).await.unwrap();
    assert_eq!(value(&world, &name_max).as_deref(), Some(&*value_max));
}

#[tokio::test]
async fn a_node_without_the_active_key_stores_nothing() {
    let world = with_keys(&[]);
    let missing = |error| match error {
        ServiceError::KeyMissing(why) => why,
        other => panic!("{other}"),
    };
    assert_eq!(missing(put(&world, "A", VALUE).await.unwrap_err()), KeyMissing::NotConfigured);
    assert_eq!(missing(rotate(&world, true).await.unwrap_err()), KeyMissing::NotConfigured);
    set_keys(&world, &[1]);
    put(&world, "A", VALUE).await.unwrap();
    assert_eq!(world.service.missing_encryption_key(), None);
    for wrong in [&[2][..], &[]] {
        set_keys(&world, wrong);
        let active = KeyMissing::Active(key(1).id());
        assert_eq!(missing(put(&world, "A", "lost").await.unwrap_err()), active);
        assert_eq!(missing(log_in(&world).await.unwrap_err()), active);
        assert_eq!(world.service.missing_encryption_key(), Some(key(1).id()));
    }
    set_keys(&world, &[1]);
    assert_eq!(value(&world, "A").as_deref(), Some(VALUE));
}

#[tokio::test]
async fn a_rotation_moves_every_value_to_the_first_key() {
    let world = with_keys(&[1]);
    let other = world.node.create_project("other", Default::default());
    world.service.put_secret(Caller::admin(), &other, "A", VALUE, None).await.unwrap();
    log_in(&world).await.unwrap();
    // Other nodes may lack a new key, so it is not used before the rotation.
    set_keys(&world, &[2, 1]);
    put(&world, "A", VALUE).await.unwrap();
    assert_eq!(listed(&world).await, [("A".to_owned(), key(1).id())]);

    let rotated = |reencrypted, was_active| Rotated {
        key: key(2).id(),
        reencrypted,
        unreadable: 0,
        was_active,
    };
    assert_eq!(rotate(&world, false).await.unwrap(), rotated(3, false));
    set_keys(&world, &[2]);
    assert_eq!(value(&world, "A").as_deref(), Some(VALUE));
    assert_eq!(password(&world), (Some(key(2).id()), Some(VALUE.into())));
    assert_eq!(rotate(&world, false).await.unwrap(), rotated(0, true));
    assert!(!state_contains(&world, "correct horse"));
}

#[tokio::test]
async fn a_rotation_without_the_old_key_needs_force_and_destroys_nothing() {
    let world = with_keys(&[1]);
    put(&world, "OLD", VALUE).await.unwrap();
    set_keys(&world, &[2]);
    let refused = rotate(&world, false).await.unwrap_err();
    assert!(matches!(refused, ServiceError::KeyMissing(KeyMissing::Stored(1))), "{refused}");
    assert_eq!(world.service.missing_encryption_key(), Some(key(1).id()), "it is still active");

    let forced = rotate(&world, true).await.unwrap();
    assert_eq!(
        forced,
        Rotated { key: key(2).id(), reencrypted: 0, unreadable: 1, was_active: false }
    );
    put(&world, "NEW", VALUE).await.unwrap();
    assert_eq!((value(&world, "OLD"), value(&world, "NEW")), (None, Some(VALUE.into())));

    // The old key is found again.
    set_keys(&world, &[2, 1]);
    assert_eq!(rotate(&world, false).await.unwrap().reencrypted, 1);
    set_keys(&world, &[2]);
    assert_eq!(value(&world, "OLD").as_deref(), Some(VALUE));
}

#[tokio::test]
async fn a_password_under_the_admin_token_keeps_working_and_moves_to_the_key() {
    let world = with_keys(&[]);
    log_in(&world).await.unwrap();
    assert!(!state_contains(&world, "correct horse"));
    set_keys(&world, &[1]);
    assert_eq!(password(&world), (None, Some(VALUE.into())));
    assert_eq!(rotate(&world, false).await.unwrap().reencrypted, 1);
    assert_eq!(password(&world), (Some(key(1).id()), Some(VALUE.into())));
}
