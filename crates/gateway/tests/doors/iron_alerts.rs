//! Alerts on `/3`, in all their forms. Source: ironmq-v3.md section 7.

use serde_json::{Value, json};

use crate::client::Server;
use crate::iron_push::{iron, refused};

fn alerts(triggers: &[u64]) -> Value {
    let alert = |trigger| json!({"type": "fixed", "trigger": trigger, "queue": "alerts"});
    json!({"alerts": triggers.iter().map(alert).collect::<Vec<_>>()})
}

/// One field of each alert of the queue `q`.
async fn each(server: &Server, field: &str) -> Vec<Value> {
    let queue = iron(server, "GET", "/q", json!({})).await["queue"].take();
    queue["alerts"].as_array().into_iter().flatten().map(|alert| alert[field].clone()).collect()
}

#[tokio::test]
async fn patch_and_post_add_and_put_replaces() {
    let server = Server::start().await;
    assert_eq!(refused(&server, 404, "POST", "/q/alerts", alerts(&[1])).await, "Queue not found");
    for (method, rest, body, msg, expected) in [
        ("PATCH", "/q", json!({"queue": alerts(&[1])}), None, &[1][..]),
        ("PATCH", "/q", json!({"queue": alerts(&[2])}), None, &[1, 2]),
        ("PATCH", "/q", json!({"queue": alerts(&[])}), None, &[1, 2]),
        ("PUT", "/q", json!({"queue": {}}), None, &[1, 2]),
        ("PUT", "/q", json!({"queue": alerts(&[3])}), None, &[3]),
        ("POST", "/q/alerts", alerts(&[4, 5]), Some("Alerts were added."), &[3, 4, 5]),
        ("PUT", "/q/alerts", alerts(&[6]), Some("Alerts were replaced."), &[6]),
        ("PUT", "/q", json!({"queue": alerts(&[])}), None, &[]),
    ] {
        assert_eq!(iron(&server, method, rest, body).await["msg"].as_str(), msg);
        assert_eq!(each(&server, "trigger").await, expected, "{method} {rest}");
    }
}

#[tokio::test]
async fn alerts_are_deleted_by_id_in_each_form() {
    let server = Server::start().await;
    iron(&server, "PUT", "/q", json!({"queue": alerts(&[1, 2, 3, 4, 5])})).await;
    let ids = each(&server, "id").await;
    for (rest, body) in [
        ("/q/alerts".to_owned(), json!({"alerts": [{"id": ids[0]}, {"id": "unknown"}]})),
        ("/q/alerts".to_owned(), json!({"queue": {"alerts": [{"id": ids[1]}]}})),
        ("/q/alerts".to_owned(), json!({"queue": {"alerts": [ids[2]]}})),
        (format!("/q/alerts/{}", ids[3].as_str().unwrap()), json!({})),
    ] {
        assert_eq!(iron(&server, "DELETE", &rest, body).await["msg"], "Alerts were deleted.");
    }
    refused(&server, 400, "DELETE", "/q/alerts", json!({})).await;
    assert_eq!(each(&server, "trigger").await, [5]);
}

#[tokio::test]
async fn an_alert_posts_a_message_and_shows_when_it_fired() {
    let server = Server::start().await;
    let alert = json!({"type": "progressive", "trigger": 1, "queue": "alerts", "snooze": 60});
    let id =
        iron(&server, "PUT", "/q", json!({"queue": {"alerts": [alert]}})).await["queue"]["alerts"]
            [0]["id"]
            .take();
    server.post("q", "a").await;
    let expected = json!([{"id": id, "type": "progressive", "direction": "asc", "trigger": 1,
        "queue": "alerts", "snooze": 60, "last_triggered_at": 1_700_000_000}]);
    assert_eq!(iron(&server, "GET", "/q", json!({})).await["queue"]["alerts"], expected);
    let posted = iron(&server, "GET", "/alerts/messages", json!({})).await;
    let body: Value =
        serde_json::from_str(posted["messages"][0]["body"].as_str().unwrap()).unwrap();
    assert_eq!((&body["alert_id"], &body["source_queue"]), (&id, &json!("q")));
}

#[tokio::test]
async fn invalid_alerts_change_nothing() {
    let server = Server::start().await;
    iron(&server, "PUT", "/q", json!({"queue": alerts(&[1])})).await;
    let msg = refused(&server, 400, "POST", "/q/alerts", alerts(&[2, 1])).await;
    assert_eq!(msg, "At least one new alert duplicates current queue alerts.");
    refused(&server, 400, "POST", "/q/alerts", alerts(&[2, 3, 4, 5, 6])).await;
    for (field, value) in [
        ("type", json!(null)),
        ("type", json!("sliding")),
        ("direction", json!("up")),
        ("trigger", json!(0)),
        ("trigger", json!(-1)),
        ("queue", json!("")),
        ("queue", json!("q")),
        ("snooze", json!(-1)),
    ] {
        let mut body = alerts(&[2]);
        body["alerts"][0][field] = value;
        refused(&server, 400, "PATCH", "/q", json!({"queue": body})).await;
    }
    iron(&server, "PUT", "/push", json!({"subscribers": [{"name": "a", "url": "ironmq:///q"}]}))
        .await;
    let msg = refused(&server, 400, "PATCH", "/push", json!({"queue": alerts(&[1])})).await;
    assert_eq!(msg, "Push queues do not support alerts.");
}
