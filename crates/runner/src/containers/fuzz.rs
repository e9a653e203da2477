//! Properties that hold for any image and mount table. They panic on a violation.

use std::path::Path;

use bollard::models::ImageConfig;

use super::accounts::resolve;
use super::daemon::upper_dir;
use super::images::{archive, is_image, tagged};
use super::nested::container_id;
use super::registry::repository;

/// Input: a line with an image's name, one with its `USER`, then its accounts, groups and mounts.
/// Returns 0 for a valid name with a user of its own.
pub fn image(bytes: &[u8]) -> Option<u8> {
    let (name, rest) = str::from_utf8(bytes).ok()?.split_once('\n')?;
    let (user, files) = rest.split_once('\n')?;
    let config = ImageConfig { user: Some(user.to_owned()), ..ImageConfig::default() };
    let account = resolve(&config, Some(files), files, None);
    assert_ne!(account.uid, 0, "a worker is never root");
    assert!(account.home.iter().chain(&upper_dir(files)).all(|dir| dir.is_absolute()));
    if let Some(passwd) = &account.passwd {
        assert_eq!(resolve(&config, Some(passwd), files, None).passwd, None, "one entry is enough");
    }
    assert!(container_id(files).is_none_or(|id| id.bytes().all(|byte| byte.is_ascii_hexdigit())));
    if !is_image(name) {
        return None;
    }
    assert_eq!(repository(&tagged(name)), repository(name));
    let archives = Path::new("/archives");
    assert_eq!(archive(archives, name)?.parent(), Some(archives));
    account.has_user.then_some(0)
}
