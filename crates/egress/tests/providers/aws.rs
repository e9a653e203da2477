//! Provider `aws`: its requests, and what it does when EC2 fails.

use std::net::Ipv4Addr;
use std::time::Duration;

use bessemer_egress::provider::{Attacher, AwsOptions, Pair};

use crate::fake_ec2::{Ec2, LEASE, PAIR, TEST_KEYS, described, error, success};
use crate::namespace::{assert_contains, isolated, run, skip_time};
use crate::server::{Reply, reply};

const DESCRIBE: &str = "DescribeAddresses";
const INTERFACES: &str = "DescribeNetworkInterfaces";
const ASSOCIATE: &str = "AssociateAddress";

#[test]
fn associates_and_undoes_a_late_call() {
    isolated(TEST_KEYS, async || {
        let ec2 = Ec2::start().await;
        let attacher = ec2.attacher();
        attacher.check(PAIR).await.unwrap();
        attacher.attach(PAIR, LEASE).await.unwrap();
        let requests = ec2.server.take();
        let forms = requests.iter().map(|request| {
            let fields = request.form.iter().map(|(name, value)| format!("{name}={value}"));
            fields.collect::<Vec<_>>().join(" ").replace(" Version=2016-11-15", "")
        });
        assert_eq!(
            forms.collect::<Vec<_>>(),
            [
                "Action=DescribeAddresses PublicIp.1=203.0.113.1",
                "Action=DescribeNetworkInterfaces Filter.1.Name=mac-address \
                 Filter.1.Value.1=02:00:00:00:00:0a",
                "Action=AssociateAddress AllocationId=eipalloc-1 AllowReassociation=true \
                 NetworkInterfaceId=eni-here PrivateIpAddress=10.0.0.11",
                "Action=DescribeAddresses PublicIp.1=203.0.113.1",
            ]
        );
        let headers = &requests[2].headers;
        assert_contains(&headers["authorization"], "AWS4-HMAC-SHA256 Credential=AKIDTEST/");
        assert_contains(&headers["authorization"], "/eu-west-1/ec2/aws4_request");
        assert_eq!(headers["x-amz-security-token"], "test-token");

        attacher.attach(PAIR, LEASE).await.unwrap();
        assert_eq!(ec2.actions(), [DESCRIBE]);

        // The other interface has the same private address, in another VPC.
        ec2.state().holder = Some("eni-other".into());
        attacher.attach(PAIR, LEASE).await.unwrap();
        assert_eq!(ec2.actions(), [DESCRIBE, INTERFACES, ASSOCIATE, DESCRIBE]);
        assert_eq!(ec2.state().holder.as_deref(), Some("eni-here"));

        // The address leaves and returns before reads show that it has left.
        attacher.detach(PAIR).await.unwrap();
        ec2.state().holder = Some("eni-other".into());
        ec2.state().stale_holder = Some("eni-here");
        attacher.attach(PAIR, LEASE).await.unwrap();
        assert_eq!(ec2.state().holder.as_deref(), Some("eni-here"));
    });
}

#[test]
fn starts_no_change_after_the_lease() {
    isolated(TEST_KEYS, async || {
        let ec2 = Ec2::start().await;
        let error = ec2.attacher().attach(PAIR, Duration::ZERO).await.unwrap_err();
        assert_contains(&error.message, "the runner's lease ended");
        assert_eq!(ec2.actions(), [DESCRIBE, INTERFACES]);

        // The lease ends while the first call goes unanswered, so there is no second one.
        ec2.state().script = [None, None, Some(Reply::Stall(String::new()))].into();
        let error = ec2.attacher().attach(PAIR, Duration::from_secs(5)).await.unwrap_err();
        assert_contains(&error.message, "the runner's lease ended");
        assert!(!error.is_unknown);
        assert_eq!(ec2.actions(), [DESCRIBE, INTERFACES, ASSOCIATE]);
    });
}

#[test]
fn waits_until_the_association_is_visible() {
    isolated(TEST_KEYS, async || {
        let ec2 = Ec2::start().await;
        ec2.state().script = [None, None, None, Some(described(None))].into();
        ec2.attacher().attach(PAIR, LEASE).await.unwrap();
        assert_eq!(ec2.actions(), [DESCRIBE, INTERFACES, ASSOCIATE, DESCRIBE, DESCRIBE]);
    });
}

#[test]
fn allows_for_minutes_of_read_lag() {
    isolated(TEST_KEYS, async || {
        let ec2 = Ec2::start().await;
        let attacher = ec2.attacher();
        ec2.state().stale_holder = Some("eni-other");
        attacher.attach(PAIR, LEASE).await.unwrap();

        // Neither a failed repeat nor a read from before the allocation ends the claim.
        let (denied, absent) = ("UnauthorizedOperation", "InvalidAddress.NotFound");
        for script in
            [vec![None, None, Some(error(403, denied, ""))], vec![Some(error(400, absent, ""))]]
        {
            skip_time(attacher.period());
            ec2.state().script = script.into();
            assert!(attacher.attach(PAIR, LEASE).await.unwrap_err().is_unknown);
        }

        // A late call is undone although no read shows it.
        ec2.state().holder = Some("eni-other".into());
        ec2.actions();
        for _ in 0..30 {
            skip_time(attacher.period());
            attacher.attach(PAIR, LEASE).await.unwrap();
            assert_eq!(ec2.state().holder.as_deref(), Some("eni-here"));
        }
        let repeats = ec2.actions().iter().filter(|action| *action == ASSOCIATE).count();
        assert!((2..=5).contains(&repeats), "{repeats}");

        skip_time(Duration::from_secs(300));
        let error = attacher.attach(PAIR, LEASE).await.unwrap_err();
        assert_contains(&error.message, "but does not show it");
        assert!(!error.is_unknown);
    });
}

#[test]
fn retries_and_backs_off() {
    isolated(TEST_KEYS, async || {
        let ec2 = Ec2::start().await;
        let (attacher, throttled) = (ec2.attacher(), error(503, "RequestLimitExceeded", ""));
        ec2.state().script = [Some(throttled), Some(Reply::Bytes(String::new()))].into();
        attacher.attach(PAIR, LEASE).await.unwrap();
        assert_eq!(ec2.actions(), [DESCRIBE, DESCRIBE, DESCRIBE, INTERFACES, ASSOCIATE, DESCRIBE]);

        for _ in 0..8 {
            skip_time(Duration::from_secs(20));
            ec2.state().script = [Some(error(401, "AuthFailure", ""))].into();
            attacher.attach(PAIR, LEASE).await.unwrap_err();
            assert_eq!(ec2.actions(), [DESCRIBE]);
        }
        skip_time(Duration::from_secs(2));
        assert_contains(&attacher.attach(PAIR, LEASE).await.unwrap_err().message, "AuthFailure");
        assert!(ec2.actions().is_empty());
        skip_time(Duration::from_secs(18));
        attacher.attach(PAIR, LEASE).await.unwrap();
    });
}

#[test]
fn explains_why_ec2_cannot_be_asked() {
    isolated(TEST_KEYS, async || {
        let ec2 = Ec2::start().await;
        let secrets = "AKIDTEST test-secret\ntest-token";
        for (response, count, expected) in [
            (error(503, "RequestLimitExceeded", ""), 3, "EC2 is throttling DescribeAddresses"),
            (reply(502, "<html>"), 3, "failed to serve DescribeAddresses (status 502"),
            (Reply::Stall(String::new()), 3, " s. Check the route to"),
            (reply(200, &" ".repeat(300_000)), 3, "larger than 262144 bytes"),
            (error(401, "AuthFailure", secrets), 1, "(AuthFailure). Check AWS_ACCESS_KEY_ID"),
            (error(403, "UnauthorizedOperation", ""), 1, "Allow ec2:DescribeAddresses"),
            (error(400, "Other", secrets), 1, "(Other): [redacted] [redacted] [redacted]"),
            (reply(301, ""), 1, "(status 301 Moved Permanently). Check egress_aws_endpoint"),
            (reply(200, "<html/>"), 1, "is not in EC2's format"),
            (reply(200, &"<a>".repeat(80_000)), 1, "is not in EC2's format"),
            (success(DESCRIBE, ""), 1, "is not in EC2's format"),
        ] {
            ec2.state().script = vec![Some(response); 3].into();
            let error = ec2.attacher().attach(PAIR, LEASE).await.unwrap_err();
            assert_contains(&error.message, expected);
            assert!(error.is_unknown && !error.message.contains("test-"), "{error:?}");
            assert_eq!(ec2.actions(), vec![DESCRIBE; count], "{error:?}");
        }
        let closed = AwsOptions { endpoint: Some("http://127.0.0.1:1".into()), ..ec2.options() };
        let error = Attacher::aws(closed).unwrap().attach(PAIR, LEASE).await.unwrap_err();
        assert_contains(&error.message, "127.0.0.1:1 did not answer DescribeAddresses: cannot con");
        assert!(error.is_unknown);
    });
}

#[test]
fn an_address_seen_elsewhere_is_not_unknown() {
    isolated(TEST_KEYS, async || {
        let ec2 = Ec2::start().await;
        let denied = Some(error(403, "UnauthorizedOperation", ""));
        for (holder, script, is_unknown) in [
            (Some("eni-here"), vec![None, denied.clone()], true),
            (None, vec![None, denied.clone()], false),
            (Some("eni-other"), vec![None, None, denied.clone()], false),
        ] {
            ec2.state().holder = holder.map(str::to_owned);
            ec2.state().script = script.into();
            let error = ec2.attacher().attach(PAIR, LEASE).await.unwrap_err();
            assert_eq!(error.is_unknown, is_unknown, "{error:?}");
        }
    });
}

#[test]
fn refuses_addresses_that_do_not_fit() {
    isolated(TEST_KEYS, async || {
        let ec2 = Ec2::start().await;
        let refusal = async |pair| {
            let error = ec2.attacher().attach(pair, LEASE).await.unwrap_err();
            assert!(!error.is_unknown && !ec2.actions().contains(&ASSOCIATE.into()), "{error:?}");
            error.message
        };
        ec2.state().script = [Some(error(400, "InvalidAddress.NotFound", ""))].into();
        assert_contains(&refusal(PAIR).await, "203.0.113.1 is not an Elastic IP");
        let other = Pair { public: Ipv4Addr::new(203, 0, 113, 2), ..PAIR };
        assert_contains(&refusal(other).await, "203.0.113.2 is not an Elastic IP");

        let other = Pair { local: Ipv4Addr::new(10, 0, 0, 12), ..PAIR };
        assert_contains(&refusal(other).await, "10.0.0.12 is not on any interface");
        run("ip address add 10.0.0.12/24 dev ens5");
        assert_contains(&refusal(other).await, "Assign 10.0.0.12 to this machine's interface");

        ec2.state().private_extra = "<association><publicIp>192.0.2.5</publicIp></association>";
        assert_contains(&refusal(PAIR).await, "already has the public address 192.0.2.5");

        ec2.state().private_extra = "<primary>true</primary>";
        ec2.state().interface_extra = "<attachment><deviceIndex>0</deviceIndex></attachment>";
        assert_contains(&refusal(PAIR).await, "is the instance's primary private address");
        ec2.state().interface_extra = "<attachment><deviceIndex>1</deviceIndex></attachment>";
        ec2.attacher().attach(PAIR, LEASE).await.unwrap();
    });
}
