//! Encrypted backups: what they hide, and which keys and changes are refused.

use age::secrecy::ExposeSecret;
use bessemer_backup::{Error, Identities, Location, Manifest, Reader, check_recipients, stream};
use bessemer_seam::kv::Table;
use futures_util::TryStreamExt;

use crate::streaming::Views;
use crate::{Row, decode, encode, rows};

const X25519: &str = "age1u7m8k24e4hxsa2ezlagyh0tgjhkh92cgv3c0wlft04l7upsmxvfs65wjsr";

fn key() -> (String, Identities) {
    let key = age::pq::Identity::generate();
    (key.to_public().to_string(), Identities::parse(key.to_string().expose_secret()).unwrap())
}

async fn encrypt(rows: &[Row], recipients: &[&str]) -> Vec<u8> {
    let recipients = recipients.iter().map(ToString::to_string).collect();
    stream(Views { recipients, ..Views::of(rows) }).try_collect::<Vec<_>>().await.unwrap().concat()
}

async fn decrypt(bytes: &[u8], identities: &Identities) -> Result<Vec<Row>, Error> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, bytes).unwrap();
    let mut reader = Reader::open(&Location::Path(file.path().into())).await?;
    reader.decrypt_with(identities).await?;
    let mut rows = Vec::new();
    while let Some(chunk) = reader.next_chunk().await? {
        rows.extend(chunk.rows().map(|(k, v)| (chunk.group, chunk.table, k.to_vec(), v.to_vec())));
    }
    let summary = reader.finish().await?;
    assert_eq!((summary.bytes, summary.rows), (bytes.len() as u64, rows.len() as u64));
    Ok(rows)
}

fn with_body(bytes: usize) -> Vec<Row> {
    [rows(), vec![(1, Table::Body, b"large".into(), vec![9; bytes])]].concat()
}

#[tokio::test]
async fn each_recipient_decrypts_every_size_and_nobody_else() {
    let [(a, first), (b, second), (_, other)] = [key(), key(), key()];
    let one_chunk = (64 << 10) - encode(&crate::manifest(), &with_body(0)).len();
    for size in [0, one_chunk - 1, one_chunk, one_chunk + 1, 700 << 10] {
        let bytes = encrypt(&with_body(size), &[&a, &b]).await;
        assert!(!bytes.windows(7).any(|window| window == b"project" || window == [9; 7]));
        for identities in [&first, &second] {
            assert!(decrypt(&bytes, identities).await.unwrap() == with_body(size), "{size}");
        }
        let error = decrypt(&bytes, &other).await.unwrap_err();
        assert!(matches!(error, Error::WrongKey { .. }) && error.to_string().contains(&a[..60]));
    }
}

#[tokio::test]
async fn changes_with_valid_checksums_are_refused() {
    let (recipient, identities) = key();
    let (manifest, rows) = decode(&encrypt(&with_body(70 << 10), &[&recipient]).await).unwrap();
    let file: Vec<u8> = rows.into_iter().flat_map(|row| row.3).collect();
    let wrap = |manifest, file: &[u8]| encode(manifest, &[(0, Table::Body, vec![], file.to_vec())]);
    decrypt(&wrap(&manifest, &file), &identities).await.unwrap();

    let redated = Manifest { created_at_ms: 1, ..manifest.clone() };
    let mut altered = vec![wrap(&redated, &file), wrap(&manifest, &[&file[..], &[0]].concat())];
    for at in [0, 10_000, file.len() - 1] {
        let mut changed = file.clone();
        changed[at] ^= 1;
        altered.extend([wrap(&manifest, &changed), wrap(&manifest, &file[..at])]);
    }
    for (index, bytes) in altered.iter().enumerate() {
        assert!(matches!(decrypt(bytes, &identities).await, Err(Error::Altered)), "{index}");
    }
}

#[tokio::test]
async fn sixteen_post_quantum_keys_work_and_mistakes_are_named() {
    let private = age::pq::Identity::generate();
    let (public, private) = (private.to_public().to_string(), private.to_string());
    let bytes = encrypt(&rows(), &[public.as_str(); 16]).await;
    let identities = Identities::parse(private.expose_secret()).unwrap();
    assert_eq!(decrypt(&bytes, &identities).await.unwrap(), rows());
    for (recipients, why) in [
        (vec![public.clone(); 17], "1 to 16"),
        (vec![public.clone(), X25519.into()], "cannot be mixed"),
        (vec![public, private.expose_secret().into()], "entry 2 is a private key"),
        (vec!["ssh-ed25519 AAAA".into()], "entry 1 is not"),
    ] {
        let error = check_recipients(&recipients).unwrap_err();
        assert!(error.contains(why) && !error.contains("SECRET"), "{error}");
    }
}
