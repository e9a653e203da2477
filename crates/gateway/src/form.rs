//! Streams an upload: `multipart/form-data` with settings and a package, as curl and old clients
//! send it.
//!
//! Not here: what the parts mean.
//! Invariant: only the settings and a bounded buffer are in memory; the package goes to a spool.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures_util::{Stream, stream};
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, EXPECT};
use http_body_util::BodyExt;
use multer::{Field, Multipart, parse_boundary};
use tokio::time::timeout;

use crate::call::Call;
use crate::limits::HeldBody;
use crate::python_bytes::PythonBytes;
use crate::respond::Refusal;
use crate::spool::{Spool, package_bytes_max};

/// Of the settings, and of any other part that is not the package.
const SETTINGS_BYTES_MAX: usize = 1 << 20;
/// What a form may hold beside its package.
const BESIDE_BYTES_MAX: u64 = SETTINGS_BYTES_MAX as u64 + (64 << 10);
const PARTS_MAX: usize = 32;
/// What the parser may buffer without finding a part or its data.
const UNPARSED_BYTES_MAX: usize = 1 << 20;

/// How an API names the parts of its form.
pub(crate) struct Layout {
    pub settings: &'static str,
    pub package: &'static str,
    /// For old clients: other parts are ignored, and the package may be a Python literal.
    pub is_lenient: bool,
}

/// The parts that a form had.
#[derive(Default)]
pub(crate) struct Form {
    pub settings: Option<Vec<u8>>,
    pub package: Option<Spool>,
}

/// The body of an upload, not read yet.
pub(crate) struct Upload {
    body: Body,
}

impl Upload {
    pub fn new(body: Body) -> Upload {
        Upload { body }
    }

    /// The body as settings alone.
    pub async fn settings(self, call: &Call) -> Result<HeldBody, Refusal> {
        call.bodies.read(&call.headers, self.body, SETTINGS_BYTES_MAX).await
    }

    /// Reads the form. Refuses: `Bad` for what is no form,
    /// `PackageTooLarge`, `TooLarge`, `TooSlow`, and as `Spools::open`.
    pub async fn form(mut self, call: &Call, layout: &Layout) -> Result<Form, Refusal> {
        // A client that expects a 100 sends nothing until the body is read.
        let mut is_sending = !call.headers.contains_key(EXPECT);
        let form = self.read(call, layout, &mut is_sending).await;
        if is_sending && !matches!(form, Err(Refusal::TooSlow)) {
            // Most clients read the response only after sending everything, and would see a reset.
            let rest = async { while let Some(Ok(_)) = self.body.frame().await {} };
            let _ = timeout(call.bodies.options().body_timeout, rest).await;
        }
        form
    }

    async fn read(
        &mut self,
        call: &Call,
        layout: &Layout,
        is_sending: &mut bool,
    ) -> Result<Form, Refusal> {
        let boundary = parse_boundary(content_type(call)).map_err(|_| {
            Refusal::Bad("An upload must be multipart/form-data with a file".to_owned())
        })?;
        let bytes_max = package_bytes_max(call).await?;
        let growth = if layout.is_lenient { PythonBytes::GROWTH_MAX } else { 1 };
        let length =
            call.headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
        if length.is_some_and(|length: u64| length > growth * bytes_max + BESIDE_BYTES_MAX) {
            return Err(Refusal::PackageTooLarge { bytes_max });
        }
        let spool = call.bodies.spools.open(&call.service, &call.project, bytes_max).await?;
        *is_sending = true;
        let unparsed = AtomicUsize::new(0);
        let chunks = chunks(&mut self.body, &unparsed, call.bodies.options().body_timeout);
        let parts = read_parts(Multipart::new(chunks, boundary), &unparsed, layout, spool);
        let within = call.bodies.patience(bytes_max.max(length.unwrap_or(0)) as usize);
        timeout(within, parts).await.unwrap_or(Err(Refusal::TooSlow))
    }
}

fn content_type(call: &Call) -> &str {
    call.headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or("")
}

pub(crate) fn is_form(call: &Call) -> bool {
    parse_boundary(content_type(call)).is_ok()
}

/// The body's data. It adds to `unparsed`, which the reader resets whenever the parser yields.
fn chunks<'a>(
    body: &'a mut Body,
    unparsed: &'a AtomicUsize,
    idle_max: Duration,
) -> impl Stream<Item = std::io::Result<Bytes>> + Send + 'a {
    stream::try_unfold(body, move |body| async move {
        let Some(frame) = timeout(idle_max, body.frame()).await? else { return Ok(None) };
        let data = frame.map_err(std::io::Error::other)?.into_data().unwrap_or_default();
        if unparsed.fetch_add(data.len(), Ordering::Relaxed) > UNPARSED_BYTES_MAX {
            return Err(std::io::Error::other("no part boundary was found"));
        }
        Ok(Some((data, body)))
    })
}

async fn read_parts(
    mut parts: Multipart<'_>,
    unparsed: &AtomicUsize,
    layout: &Layout,
    spool: Spool,
) -> Result<Form, Refusal> {
    let (mut form, mut spool) = (Form::default(), Some(spool));
    for _ in 0..=PARTS_MAX {
        let Some(mut part) = parts.next_field().await.map_err(broken)? else { return Ok(form) };
        let name = part.name().unwrap_or("").to_owned();
        if name == layout.package {
            let twice = || Refusal::Bad(format!("The form contains the part {name} twice"));
            let mut spool = spool.take().ok_or_else(twice)?;
            let mut literal = PythonBytes::default();
            while let Some(data) = next(&mut part, unparsed).await? {
                let data = if layout.is_lenient { literal.decode(data)? } else { data };
                spool.write(&data).await?;
            }
            form.package = Some(spool);
        } else if name == layout.settings || layout.is_lenient {
            let mut text = Vec::new();
            while let Some(data) = next(&mut part, unparsed).await? {
                if text.len() + data.len() > SETTINGS_BYTES_MAX {
                    return Err(Refusal::TooLarge { bytes_max: SETTINGS_BYTES_MAX });
                }
                text.extend_from_slice(&data);
            }
            if name == layout.settings {
                form.settings = Some(text);
            }
        } else {
            let Layout { settings, package, .. } = layout;
            let why = format!(
                "The form has an unknown part {name:.32}; expected {settings} and {package}"
            );
            return Err(Refusal::Bad(why));
        }
    }
    Err(Refusal::Bad(format!("The form has more than {PARTS_MAX} parts")))
}

async fn next(part: &mut Field<'_>, unparsed: &AtomicUsize) -> Result<Option<Bytes>, Refusal> {
    let data = part.chunk().await.map_err(broken)?;
    unparsed.store(0, Ordering::Relaxed);
    Ok(data)
}

fn broken(error: multer::Error) -> Refusal {
    let why = match &error {
        multer::Error::StreamReadFailed(cause) => match cause.downcast_ref::<std::io::Error>() {
            Some(cause) if cause.kind() == std::io::ErrorKind::TimedOut => return Refusal::TooSlow,
            _ => cause.to_string(),
        },
        other => other.to_string(),
    };
    Refusal::Bad(format!("Invalid multipart form: {why}"))
}
