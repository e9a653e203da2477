//! Provider `aws`: settings, environment variables and the instance role.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bessemer_egress::provider::{Attacher, AwsOptions};
use bessemer_tls::server::Acceptor;

use crate::fake_ec2::{Ec2, LEASE, PAIR, TEST_KEYS, error};
use crate::namespace::{assert_contains, isolated, skip_time};
use crate::server::{Reply, Request, Server, reply};

const METADATA_PORT: u16 = 8169;
const OWN_METADATA: (&str, &str) = ("AWS_EC2_METADATA_SERVICE_ENDPOINT", "http://127.0.0.1:8169/");
const NO_METADATA: (&str, &str) = ("AWS_EC2_METADATA_DISABLED", "TRUE");
const ROLE: &str = "GET /latest/meta-data/iam/security-credentials/runner";

/// IMDSv2, with `credentials` as the role's document.
fn metadata(request: &Request, credentials: Reply) -> Reply {
    let header = |name: &str| request.headers.get(name).map(String::as_str);
    match request.line.as_str() {
        "PUT /latest/api/token" if header("x-aws-ec2-metadata-token-ttl-seconds").is_some() => {
            reply(200, "session")
        }
        _ if header("x-aws-ec2-metadata-token") != Some("session") => reply(401, ""),
        "GET /latest/meta-data/placement/region" => reply(200, "ap-south-1"),
        "GET /latest/meta-data/iam/security-credentials/" => reply(200, "runner\n"),
        ROLE => credentials,
        _ => reply(404, ""),
    }
}

fn document(key: &str, token: &str) -> Reply {
    let json = serde_json::json!({"AccessKeyId": key, "SecretAccessKey": "hush", "Token": token});
    reply(200, &json.to_string())
}

fn refusal(options: AwsOptions) -> String {
    Attacher::aws(options).err().expect("the options are invalid")
}

#[test]
fn uses_and_refreshes_the_instance_role() {
    isolated(&[OWN_METADATA], async || {
        // 0 means that the service fails.
        let generation = Arc::new(AtomicU32::new(1));
        let current = generation.clone();
        let imds = Server::on(METADATA_PORT, Acceptor::ops(), move |request| {
            match current.load(Ordering::Relaxed) {
                0 => reply(500, ""),
                n => metadata(request, document(&format!("KEY{n}"), &format!("token{n}"))),
            }
        });
        let (imds, ec2) = (imds.await, Ec2::start().await);
        let attacher = ec2.attacher();
        let signs_with = async |n: u32| {
            attacher.attach(PAIR, LEASE).await.unwrap();
            let headers = ec2.server.take().pop().unwrap().headers;
            assert_contains(&headers["authorization"], &format!("Credential=KEY{n}/"));
            assert_contains(&headers["authorization"], "/ap-south-1/ec2/");
            assert_eq!(headers["x-amz-security-token"], format!("token{n}"));
        };
        signs_with(1).await;
        assert_eq!(imds.take().iter().filter(|request| request.line == ROLE).count(), 1);

        for (next, used) in [(2, 2), (0, 2)] {
            generation.store(next, Ordering::Relaxed);
            skip_time(Duration::from_secs(60));
            signs_with(used).await;
        }

        generation.store(3, Ordering::Relaxed);
        ec2.state().script = [Some(error(400, "RequestExpired", ""))].into();
        let error = attacher.attach(PAIR, LEASE).await.unwrap_err();
        assert_contains(&error.message, "Check the instance role");
        skip_time(Duration::from_secs(1));
        signs_with(3).await;
    });
}

#[test]
fn explains_an_unusable_instance_role() {
    isolated(&[OWN_METADATA, ("AWS_DEFAULT_REGION", "us-east-2")], async || {
        let ec2 = Ec2::start().await;
        for (credentials, expected) in [
            (reply(404, ""), "the status is 404 Not Found. Attach an instance role"),
            (reply(200, "hush"), "no valid AccessKeyId"),
            (document("KEY", "hush\r\nX: y"), "no valid Token"),
            (Reply::Stall(String::new()), "no response within 2 s"),
        ] {
            let imds = Server::start(move |request| metadata(request, credentials.clone())).await;
            let options = AwsOptions { metadata_endpoint: Some(imds.url()), ..ec2.options() };
            let error = Attacher::aws(options).unwrap().attach(PAIR, LEASE).await.unwrap_err();
            assert_contains(&error.message, expected);
            assert!(error.is_unknown && !error.message.contains("hush"), "{error:?}");
        }
        assert!(ec2.actions().is_empty());
    });
}

#[test]
fn settings_override_the_environment() {
    let endpoints = [
        ("AWS_ENDPOINT_URL_EC2", "http://127.0.0.1:1"),
        ("AWS_ENDPOINT_URL", "http://127.0.0.1:2"),
        ("AWS_DEFAULT_REGION", "us-east-2"),
    ];
    isolated(&[TEST_KEYS, &endpoints].concat(), async || {
        let ec2 = Ec2::start().await;
        let attacher = Attacher::aws(AwsOptions::default()).unwrap();
        assert_contains(&attacher.attach(PAIR, LEASE).await.unwrap_err().message, "127.0.0.1:1 ");

        for (region, used) in [(None, "/eu-west-1/"), (Some("sa-east-1".into()), "/sa-east-1/")] {
            let attacher = Attacher::aws(AwsOptions { region, ..ec2.options() }).unwrap();
            attacher.attach(PAIR, LEASE).await.unwrap();
            assert_contains(&ec2.server.take()[0].headers["authorization"], used);
        }
    });
}

#[test]
fn refuses_invalid_settings() {
    isolated(&[&TEST_KEYS[..2], &[NO_METADATA]].concat(), async || {
        let (none, text) = (AwsOptions::default, |text: &str| Some(text.to_owned()));
        for (options, expected) in [
            (none(), "Set egress_aws_region or AWS_REGION"),
            (AwsOptions { region: text("a.example/"), ..none() }, "Use a region code"),
            (AwsOptions { endpoint: text("ec2"), ..none() }, "egress_aws_endpoint must start"),
            (AwsOptions { endpoint: text("http://a/?b"), ..none() }, "must not have a query"),
            (AwsOptions { metadata_endpoint: text("a b"), ..none() }, "metadata_endpoint is not"),
        ] {
            assert_contains(&refusal(options), expected);
        }
    });
}

#[test]
fn needs_keys_without_metadata() {
    isolated(&[OWN_METADATA, NO_METADATA], async || {
        assert_contains(&refusal(AwsOptions::default()), "Provider aws has no credentials");
    });
}

#[test]
fn needs_both_keys() {
    isolated(&[TEST_KEYS[0], ("AWS_SECRET_ACCESS_KEY", ""), NO_METADATA], async || {
        assert_contains(&refusal(AwsOptions::default()), "Only one of AWS_ACCESS_KEY_ID and");
    });
}

#[test]
fn refuses_a_token_that_cannot_be_a_header() {
    isolated(&[TEST_KEYS, &[("AWS_SESSION_TOKEN", "two\nlines")]].concat(), async || {
        let message = refusal(AwsOptions::default());
        assert_contains(&message, "AWS_SESSION_TOKEN contains a space");
        assert!(!message.contains("lines"));
    });
}
