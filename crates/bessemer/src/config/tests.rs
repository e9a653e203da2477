//! Layers, their order, and what is refused.

use std::io::Write;

use clap::Parser;

use super::*;

#[derive(Parser)]
struct Program {
    #[command(flatten)]
    flags: NodeFlags,
}

const NEEDED: &str = "node_id = 1\ndata_dir = \"/srv/one\"\n";

fn file(text: &str) -> tempfile::NamedTempFile {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(text.as_bytes()).unwrap();
    file
}

fn try_load(
    text: &str,
    variables: &[(&str, &str)],
    flags: &[&str],
) -> Result<Loaded<NodeConfig>, String> {
    let file = file(text);
    let flags =
        Program::try_parse_from([&["node"], flags].concat()).map_err(|e| e.to_string())?.flags;
    let variables = variables.iter().map(|(name, value)| ((*name).into(), (*value).into()));
    load(Some(file.path()), variables, &flags).map_err(|e| e.to_string())
}

/// The warnings that the smallest configuration does not have.
fn added_warnings(loaded: Result<Loaded<NodeConfig>, String>) -> Vec<String> {
    let usual = try_load(NEEDED, &[], &[]).unwrap().warnings;
    loaded.unwrap().warnings.into_iter().filter(|warning| !usual.contains(warning)).collect()
}

#[test]
fn each_layer_overrules_the_one_before() {
    let plain = try_load(NEEDED, &[], &[]).unwrap().config;
    assert_eq!(plain.heartbeat_ms, 100);
    let text = format!("{NEEDED}heartbeat_ms = 81\nlog_level = \"warn\"\n");
    assert_eq!(try_load(&text, &[], &[]).unwrap().config.heartbeat_ms, 81);
    let variables = [("BESSEMER_HEARTBEAT_MS", "82"), ("BESSEMER_INSECURE_PEERS", "true")];
    let config = try_load(&text, &variables, &[]).unwrap().config;
    assert_eq!((config.heartbeat_ms, config.insecure_peers), (82, true));
    let config = try_load(&text, &variables, &["--heartbeat-ms", "83"]).unwrap().config;
    assert_eq!((config.heartbeat_ms, config.log_level.as_str()), (83, "warn"));
}

#[test]
fn text_stays_text_and_lists_are_toml() {
    let token = "12345678901234567890";
    let members = r#"[{ id = 1, peer = "a:1", http = "a:2" }]"#;
    let variables = [("BESSEMER_ADMIN_TOKEN", token), ("BESSEMER_MEMBERS", members)];
    let config = try_load(NEEDED, &variables, &["--cluster-id", "true"]).unwrap().config;
    assert_eq!(config.admin_token, token);
    assert_eq!(config.cluster_id, "true");
    assert_eq!(config.members[0].http, "a:2");
}

#[test]
fn a_secret_comes_from_its_file_and_is_not_printed() {
    let secret = file("0123456789abcdef0123\n");
    let path = secret.path().to_str().unwrap();
    let config = try_load(NEEDED, &[("BESSEMER_ADMIN_TOKEN_FILE", path)], &[]).unwrap().config;
    assert_eq!(config.admin_token, "0123456789abcdef0123");
    assert!(!print(&config, true).unwrap().contains("0123456789abcdef0123"));
    assert!(print(&config, false).unwrap().contains("0123456789abcdef0123"));
    let both = [("BESSEMER_ADMIN_TOKEN_FILE", path), ("BESSEMER_ADMIN_TOKEN", "aaaaaaaaaaaaaaaa")];
    assert!(try_load(NEEDED, &both, &[]).unwrap_err().contains("not both"));
}

#[test]
fn the_first_of_several_tokens_is_the_operators() {
    let secrets = file("the new token of ours\n\nthe old token of ours\n");
    let variables = [("BESSEMER_ADMIN_TOKEN_FILE", secrets.path().to_str().unwrap())];
    let config = try_load(NEEDED, &variables, &[]).unwrap().config;
    assert!(config.admin_tokens().eq(["the new token of ours", "the old token of ours"]));
    let short = file("the new token of ours\nshort\n");
    let variables = [("BESSEMER_ADMIN_TOKEN_FILE", short.path().to_str().unwrap())];
    assert!(try_load(NEEDED, &variables, &[]).unwrap_err().contains("has 5 bytes"));
}

#[test]
fn what_is_printed_can_be_read_again() {
    let text = format!("{NEEDED}members = [{{ id = 1, peer = \"h:1\", http = \"h:2\" }}]\n");
    let config = try_load(&text, &[], &[]).unwrap().config;
    let again = try_load(&print(&config, false).unwrap(), &[], &[]).unwrap().config;
    assert_eq!(again, config);
}

#[test]
fn mistakes_are_named() {
    for (text, variables, flags, part) in [
        ("node_id = 1", &[][..], &[][..], "data_dir is missing"),
        ("data_dir = \"x\"", &[], &[], "node_id is missing"),
        ("node_id = \"x\"", &[], &[], "node_id: invalid type"),
        ("heartbeat = 3", &[], &[], "unknown key heartbeat;"),
        ("node_id = ", &[], &[], "is not valid TOML"),
        (NEEDED, &[("BESSEMER_HEARTBEAT_MS", "soon")], &[], "value in BESSEMER_HEARTBEAT_MS"),
        (NEEDED, &[], &["--heartbeat-ms", "soon"], "--heartbeat-ms"),
        (NEEDED, &[], &["--heartbeat-ms", "400"], "at least three times heartbeat_ms 400"),
        (NEEDED, &[], &["--peer-listen", "0.0.0.0:7"], "not a loopback address"),
        (NEEDED, &[], &["--http-listen", "0.0.0.0:7"], "http_advertise is missing"),
        (NEEDED, &[], &["--http-listen", "192.0.2.1:7"], "or tls_allow_plaintext = true"),
        (NEEDED, &[], &["--http-advertise", "here"], "is not host:port"),
        (NEEDED, &[], &["--public-url", "mq.example"], "public_url is not a URL"),
        (NEEDED, &[], &["--push-allow-networks", "::1,lan"], "push_allow_networks: \"lan\""),
        (NEEDED, &[], &["--push-ca-file", "/no/such/file"], "cannot read push_ca_file"),
        (NEEDED, &[], &["--admin-token", "short"], "at least 16"),
        (NEEDED, &[], &["--drain-ms-max", "20000"], "drain_ms_max"),
        (NEEDED, &[], &["--threads", "257"], "threads must be 1 to 256"),
        (
            NEEDED,
            &[("BESSEMER_MEMBERS", r#"[{ id = 2, peer = "a:1", http = "a:2" }]"#)],
            &[],
            "does not include this node (1)",
        ),
    ] {
        let error = try_load(text, variables, flags).expect_err(part);
        assert!(error.contains(part), "{error:?} should say {part:?}");
    }
}

#[test]
fn process_tasks_are_isolated_unless_the_operator_declines_by_name() {
    for (keys, expected) in [
        ("", Some(("nobody", true))),
        ("task_user = \"\"", Some(("nobody", true))),
        ("insecure_task_metadata = true", Some(("nobody", false))),
        ("insecure_tasks = true", None),
        ("insecure_tasks = true\ntask_user = \"54321\"", Some(("54321", true))),
        ("container_engine = \"/run/docker.sock\"", None),
    ] {
        let config = try_load(&format!("{NEEDED}{keys}"), &[], &[]).unwrap().config;
        let blocks = config.task_isolation().unwrap().map(|it| it.blocks_metadata);
        assert_eq!(config.task_account().zip(blocks), expected, "{keys}");
    }
}

#[test]
fn an_unknown_variable_warns_and_a_client_one_does_not() {
    let variables = [("BESSEMER_HEARTBAET_MS", "1"), ("BESSEMER_TOKEN", "x"), ("HOME", "/")];
    let warnings = added_warnings(try_load(NEEDED, &variables, &[]));
    assert_eq!(warnings.len(), 1);
    assert!(warnings[0].contains("BESSEMER_HEARTBAET_MS"));
}

#[test]
fn every_key_is_described() {
    for (key, lines) in NodeConfig::KEYS.iter().chain(RunnerConfig::KEYS) {
        assert!(lines.concat().trim().len() > 10, "{key} needs a description");
    }
}

#[derive(Parser)]
struct RunnerProgram {
    #[command(flatten)]
    flags: RunnerFlags,
}

fn load_runner(variables: &[(&str, &str)], flags: &str) -> Result<RunnerConfig, String> {
    let flags = RunnerProgram::try_parse_from(flags.split(' ')).map_err(|e| e.to_string())?.flags;
    let variables = variables.iter().map(|(name, value)| ((*name).into(), (*value).into()));
    super::load_runner(None, variables, &flags)
        .map(|loaded| loaded.config)
        .map_err(|e| e.to_string())
}

#[test]
fn a_runner_is_told_of_its_nodes_in_one_word() {
    let needed = "runner --nodes a:1,b:2 --token-file t --dir d";
    let config = load_runner(&[("BESSEMER_POOLS", "gpu")], &format!("{needed} --slots 8")).unwrap();
    assert_eq!(
        (config.nodes.0, config.pools.0, config.slots),
        (vec!["a:1".into(), "b:2".into()], vec!["gpu".into()], 8)
    );
    for (flags, part) in [
        ("runner", "nodes is missing"),
        ("runner --nodes a --token-file t --dir d", "is not host:port"),
        ("runner --nodes a:1 --dir d", "token_file is missing"),
        (&format!("{needed} --slots 0"), "slots must be 1"),
        (&format!("{needed} --task-cpu-weight 0"), "task_cpu_weight must be 1"),
        (&format!("{needed} --name node-1"), "name must"),
        (&format!("{needed} --pools ,"), "pools must"),
    ] {
        assert!(load_runner(&[], flags).unwrap_err().contains(part), "{part}");
    }
}

#[test]
fn tokens_of_runners_that_cannot_be_read_are_named() {
    let tokens = file("short\n");
    let path = tokens.path().to_str().unwrap();
    let wrong = try_load(NEEDED, &[("BESSEMER_RUNNER_TOKENS_FILE", path)], &[]).unwrap_err();
    assert!(wrong.contains("runner_tokens_file") && wrong.contains("line 1"), "{wrong}");
    assert!(try_load(NEEDED, &[("BESSEMER_RUNNER_TOKENS_FILE", "/none")], &[]).is_err());
}

#[test]
fn a_syntax_error_does_not_print_the_admin_token() {
    for value in ["1234567secret890123", "\"1234567secret", "1234567890123456", "\"1234567\\q\""] {
        let error = try_load(&format!("{NEEDED}admin_token = {value}\n"), &[], &[]).unwrap_err();
        assert!(error.contains("line 3") || error.contains("admin_token must be"), "{error}");
        assert!(!error.contains("1234567"), "{error}");
    }
}

#[test]
fn a_runner_warns_of_clear_text_to_other_machines() {
    for (nodes, warns) in [
        ("127.0.0.1:1,localhost:1,http://[::1]:1", false),
        ("https://mq:1,https://mq/,https://[2001:db8::1]", false),
        ("https://mq:1,mq:2", true),
        ("http://192.0.2.1:1", true),
    ] {
        let flags = format!("runner --nodes {nodes} --token-file t --dir d");
        let warnings = tls::check_runner(&load_runner(&[], &flags).unwrap()).unwrap();
        assert_eq!(warnings.iter().any(|w| w.contains("https://host:port")), warns, "{nodes}");
    }
    for wrong in ["ftp://mq:1", "https://mq:port", "https://mq:1/v1", "https://"] {
        let flags = format!("runner --nodes {wrong} --token-file t --dir d");
        assert!(load_runner(&[], &flags).unwrap_err().contains("is not host:port"), "{wrong}");
    }
}

#[test]
fn egress_settings_are_checked_against_the_other_keys() {
    let load = |text: &str, flags| try_load(&format!("{NEEDED}{text}"), &[], flags);
    let engine = "container_engine = \"/run/docker.sock\"\n";
    let address = ["--egress-addresses", "10.0.1.50=203.0.113.7"];
    assert!(load(engine, &address).unwrap_err().contains("egress_subnet is missing"));
    let subnet = format!("{engine}egress_subnet = \"10.200.0.0/24\"\n");
    assert!(load(&subnet, &address).unwrap().config.egress().unwrap().is_some());
    assert!(load(&subnet, &["--groups", "2"]).unwrap_err().contains("Use /23 or larger"));
    assert!(added_warnings(load("", &address))[0].contains("process tasks"));
    assert!(added_warnings(load("runner_slots = 0", &address)).is_empty());
    assert!(load("", &[]).unwrap().config.egress().unwrap().is_none());
}
