//! `/2` where old clients are particular. Source: ironworker-v2.md.
//!
//! Not here: what the Python client does (`tests/clients/python_iron_worker.py`), and running.

use serde_json::{Value, json};

use crate::client::{Answer, Server};
use crate::uploads::{form, zip_of};

impl Server {
    /// `call` below `/2/projects/p`.
    async fn worker(&self, method: &str, rest: &str, body: &str) -> Answer {
        self.call(method, &format!("/2/projects/p{rest}"), body).await
    }

    /// Uploads a code; `data` is JSON, `file` its zip.
    async fn upload(&self, data: &str, file: Option<&[u8]>) -> Answer {
        let mut parts = vec![("data", data.as_bytes())];
        parts.extend(file.map(|file| ("file", file)));
        self.raw(&form("POST", "/2/projects/p/codes", &parts)).await
    }

    pub async fn hello(&self) -> String {
        let answer = self.upload(r#"{"name":"hello","image":"iron/hello"}"#, None).await;
        assert_eq!(answer.msg(), "Upload successful.");
        answer.json()["id"].as_str().expect("an id").to_owned()
    }
}

#[tokio::test]
async fn what_the_cli_sends_for_unset_is_unset() {
    let server = Server::start().await;
    let data = r#"{"name":"hello","image":"iron/hello","runtime":"","file_name":"","stack":"",
        "command":"","env_vars":null,"default_priority":-1000,"max_concurrency":0}"#;
    let id = server.upload(&format!("{data}\n"), None).await.json()["id"].clone();
    let code = server.worker("GET", &format!("/codes/{}", id.as_str().unwrap()), "{}").await.json();
    assert_eq!(
        (&code["rev"], &code["priority"], &code["image"]),
        (&json!(1), &json!(0), &json!("iron/hello"))
    );
    assert!(code.get("max_concurrency").is_none() && code.get("env_vars").is_none());
    let asked = r#"{"tasks":[{"cluster":"","code_name":"hello","delay":0,"label":"","payload":"x",
        "priority":-3,"timeout":0}]}"#;
    let answer = server.worker("POST", "/tasks", asked).await;
    assert_eq!((answer.status, answer.msg().as_str()), (200, "Queued up"));
    let id = answer.json()["tasks"][0]["id"].as_str().unwrap().to_owned();
    assert_eq!(id.len(), 24);
    let task = server.worker("GET", &format!("/tasks/{id}"), "{}").await.json();
    assert_eq!(task["status"], "queued");
    assert_eq!((&task["timeout"], &task["cluster"]), (&json!(3600), &json!("default")));
    assert_eq!(task["code_rev"], "1", "a text");
    assert_eq!((&task["delay"], &task["end_time"]), (&json!(0), &json!("0001-01-01T00:00:00Z")));
    // The CLI takes any msg for a failure, once the task has ended.
    let msg = task["msg"].as_str().unwrap_or_default();
    assert!(msg.contains("No runner serves pool default"), "{msg}");
}

#[tokio::test]
async fn uploads_are_refused_in_words() {
    let server = Server::start().await;
    for (data, file, status, words) in [
        (r#"{"image":"a"}"#, None, 406, "name"),
        (r#"{"name":"a"}"#, None, 406, "image"),
        (r#"{"name":"a","image":"a b"}"#, None, 400, "Invalid image name format"),
        (r#"{"name":"a"}"#, Some("no zip"), 400, "not a zip"),
        (r#"{"name":"a","image":"a","retries":101}"#, None, 400, "retries"),
        ("[]", None, 400, "object"),
    ] {
        let answer = server.upload(data, file.map(str::as_bytes)).await;
        assert_eq!(answer.status, status, "{data}: {answer:?}");
        assert!(answer.msg().contains(words), "{data}: {answer:?}");
    }
    let plain = server.worker("POST", "/codes", "{}").await;
    assert_eq!(plain.status, 400, "{plain:?}");
}

#[tokio::test]
async fn a_package_comes_back_as_it_was() {
    let server = Server::start().await;
    let zip = zip_of(600_000);
    let data = r#"{"name":"big one","runtime":"sh","file_name":"x"}"#;
    let id = server.upload(data, Some(&zip)).await.json()["id"].as_str().unwrap().to_owned();
    let answer = server.worker("GET", &format!("/codes/{id}/download"), "").await;
    assert_eq!(answer.header("content-type"), Some("application/zip"));
    assert_eq!(answer.header("content-disposition"), Some("filename=bigone_1.zip"));
    assert!(answer.body == zip);
    // The text that the Python client makes of bytes is undone.
    let small = zip_of(1);
    server.upload(data, Some(format!("b'{}'", small.escape_ascii()).as_bytes())).await;
    let answer = server.worker("GET", &format!("/codes/{id}/download?revision=2"), "").await;
    assert_eq!(answer.body, small);
    let revisions = server.worker("GET", &format!("/codes/{id}/revisions"), "").await.json();
    let sizes = [0, 1].map(|place| revisions["revisions"][place]["code_size"].as_u64());
    assert_eq!(sizes, [Some(small.len() as u64), Some(zip.len() as u64)]);
}

#[tokio::test]
async fn filters_of_every_client_are_understood() {
    let server = Server::start().await;
    server.hello().await;
    for label in ["a", "b"] {
        let task = json!({"tasks": [{"code_name": "hello", "label": label}]}).to_string();
        server.worker("POST", "/tasks", &task).await;
    }
    let count = async |query: &str| {
        let answer = server.worker("GET", &format!("/tasks{query}"), "{}").await;
        answer.json()["tasks"].as_array().unwrap_or_else(|| panic!("{answer:?}")).len()
    };
    assert_eq!(count("").await, 2);
    assert_eq!(count("?label=a&code_name=").await, 1);
    assert_eq!(count("?queued=%25!d(bool=true)").await, 2, "as the Go client asks");
    assert_eq!(count("?queued=0&complete=1").await, 0);
    assert_eq!(count("?page=1&per_page=1").await, 1);
    assert_eq!(count("?page=5").await, 0);
    assert_eq!(count("?from_time=4000000000").await, 0);
    assert_eq!(count("?per_page=101").await, count("").await);
    let id = server.worker("GET", "/tasks", "").await.json()["tasks"][0]["code_id"].clone();
    let code = format!("/codes/{}", id.as_str().expect("an id"));
    let stats = async || server.worker("GET", &format!("{code}/stats"), "").await.json();
    assert_eq!((&stats().await["queued"], &stats().await["cancelled"]), (&json!(2), &json!(0)));
    let cancelled = server.worker("POST", &format!("{code}/cancel_all"), "{}").await;
    assert_eq!(cancelled.msg(), "Cancelled");
    assert_eq!((&stats().await["queued"], &stats().await["cancelled"]), (&json!(0), &json!(2)));
}

#[tokio::test]
async fn schedules_take_what_clients_send() {
    let server = Server::start().await;
    server.hello().await;
    let create = async |schedule: Value| {
        let body = json!({"schedules": [schedule]}).to_string();
        server.worker("POST", "/schedules", &body).await
    };
    // PHP sends a number for a label, Go the first year for "never".
    let made = create(json!({"code_name": "hello", "label": 7, "run_every": 60,
        "end_at": "0001-01-01T00:00:00Z", "start_at": "2033-11-24T03:54:04.939137+00:00"}));
    let made = made.await;
    assert_eq!(made.msg(), "Scheduled");
    let id = made.json()["schedules"][0]["id"].as_str().unwrap().to_owned();
    let found = server.worker("GET", &format!("/schedules/{id}"), "").await.json();
    assert_eq!((&found["label"], &found["status"]), (&json!("7"), &json!("scheduled")));
    assert_eq!(found["next_start"], "2033-11-24T03:54:04.939Z");
    assert_eq!(found["end_at"], "0001-01-01T00:00:00Z");
    let update = r#"{"payload":"new","run_every":3600}"#;
    let updated = server.worker("PUT", &format!("/schedules/{id}"), update).await;
    assert_eq!(updated.msg(), "Updated");
    let found = server.worker("GET", &format!("/schedules/{id}"), "").await.json();
    assert_eq!((&found["payload"], &found["run_every"]), (&json!("new"), &json!(3600)));
    assert_eq!((&found["label"], &found["code_name"]), (&json!("7"), &json!("hello")));
    assert_eq!(found["next_start"], "2033-11-24T03:54:04.939Z", "its time stays");
    let early = json!({"code_name": "hello", "run_every": 59});
    assert!(create(early).await.msg().contains("60"));
    let over = json!({"code_name": "hello", "end_at": "2001-01-01T00:00:00Z"});
    assert!(create(over).await.msg().contains("end_at"));
    let body = format!(r#"{{"schedule_id":"{id}"}}"#);
    let cancelled = server.worker("POST", &format!("/schedules/{id}/cancel"), &body).await;
    assert_eq!(cancelled.msg(), "Cancelled", "as PHP asks");
}

#[tokio::test]
async fn projects_clusters_and_stacks_are_told() {
    let server = Server::start().await;
    let found = server.call("GET", "/2/projects/p?oauth=x", "").await;
    assert_eq!(found.json(), json!({"id": "p", "name": "test"}), "the CLI asks before all else");
    assert_eq!(server.call("GET", "/2/projects", "").await.json()["projects"][0]["id"], "p");
    let clusters = server.call("GET", "/2/clusters", "").await.json();
    assert_eq!(clusters["clusters"][0]["name"], "default");
    let id = clusters["clusters"][0]["id"].as_str().unwrap();
    // What tasks call it: an old client may send either.
    assert_eq!(id, "default");
    let one = server.call("GET", &format!("/2/clusters/{id}"), "").await;
    assert_eq!(one.json()["cluster"]["runners_total"], 0);
    assert_eq!(server.call("DELETE", &format!("/2/clusters/{id}"), "{}").await.status, 404);
    assert!(server.call("GET", "/2/stacks", "").await.json().as_array().is_some());
    assert_eq!(server.worker("GET", "/nothing", "").await.status, 404);
    assert_eq!(server.worker("DELETE", "/tasks", "").await.status, 405);
}

#[tokio::test]
async fn a_task_that_never_was_is_404() {
    let server = Server::start().await;
    for rest in ["/tasks/x", "/tasks/7461736b0000000000000001", "/codes/x", "/schedules/x"] {
        assert_eq!(server.worker("GET", rest, "").await.status, 404, "{rest}");
    }
    for rest in ["/tasks/x/cancel", "/tasks/x/progress", "/tasks/x/retry", "/schedules/x/cancel"] {
        assert_eq!(server.worker("POST", rest, "{}").await.status, 404, "{rest}");
    }
}

#[tokio::test]
async fn what_a_registry_is_told_is_kept_and_never_shown() {
    let server = Server::start().await;
    // {"email":"a@b","username":"me","password":"s>e?c~ret","serveraddress":"https://index.docker.io/v1/"}
    let auth = "eyJlbWFpbCI6ImFAYiIsInVzZXJuYW1lIjoibWUiLCJwYXNzd29yZCI6InM+ZT9jfnJldCIsInNlcnZlcmFkZHJlc3MiOiJodHRwczovL2luZGV4LmRvY2tlci5pby92MS8ifQ==";
    for auth in [auth.to_owned(), auth.replace('+', "-").replace('/', "_").replace('=', "")] {
        let body = json!({"auth": auth}).to_string();
        let answer = server.worker("POST", "/credentials", &body).await;
        assert_eq!((answer.status, answer.msg().as_str()), (200, "Credentials added"));
    }
    for (body, status, words) in [
        ("{}", 406, "auth is required"),
        (r#"{"auth":"?"}"#, 400, "base64"),
        (r#"{"auth":"e30="}"#, 406, "username"),
    ] {
        let answer = server.worker("POST", "/credentials", body).await;
        assert_eq!(answer.status, status, "{body}: {answer:?}");
        assert!(answer.msg().contains(words), "{body}: {answer:?}");
    }
    let login = r#"{"user":"you","password":"secret"}"#;
    assert_eq!(server.v1("PUT", "/registries/r.io:5000", login).await.status, 200);
    let listed = server.v1("GET", "/registries", "").await.json();
    let of = |registry: &str, user: &str| json!({"registry": registry, "user": user});
    assert_eq!(listed["registries"], json!([of("docker.io", "me"), of("r.io:5000", "you")]));
    assert_eq!(server.v1("DELETE", "/registries/docker.io", "").await.status, 200);
    for registry in 1..20 {
        assert_eq!(server.v1("PUT", &format!("/registries/r{registry}"), login).await.status, 200);
    }
    let more = server.v1("PUT", "/registries/more", login).await;
    assert_eq!(more.json()["code"], "OverQuota", "{more:?}");
    assert_eq!(server.v1("PUT", "/registries/r1", login).await.status, 200, "it is there");
}
