//! The actions on queues: create, find, list, describe, change, tag, purge and delete.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bessemer_model::{OptionsPatch, QueueName, QueuePatch, Rejection, Rules, TextChanges};
use bessemer_service::{Freshness, ListQueues, ServiceError};

use super::Call;
use super::action::{Input, Request, Work};
use super::address::{queue_named, queue_of};
use super::error::{Code, Error};
use super::params::Param;
use super::protocol::{ATTRIBUTE_NAMES, ATTRIBUTES, Collection, TAGS};
use super::restrictions::check_redrive;
use super::settings::{self, Getter, Shown};
use super::text::{is_fifo_name, is_queue_name, is_xml_text};
use crate::pipeline::Context;

const PAGE_MAX: u32 = 1000;
const TAG_KEY_CHARS_MAX: usize = 128;
const TAG_VALUE_CHARS_MAX: usize = 256;
const TAG_KEYS: Collection = Collection::new("TagKeys", "TagKey");
const CREATE_TAGS: Collection = Collection { json: "tags", ..TAGS };
const SOURCE_URLS: Collection = Collection::new("queueUrls", "QueueUrl");
const QUEUE_URLS: Collection = Collection { json: "QueueUrls", ..SOURCE_URLS };

pub(super) enum QueueRequest {
    Create(Box<QueuePatch>),
    Update(Box<QueuePatch>),
    GetUrl,
    GetAttributes(Vec<Getter>),
    ListTags,
    List(Page),
    ListSources(Page),
    Purge,
    Delete,
}

pub(super) struct Page {
    /// It asks for one queue more than is shown, to find out whether there is a next page.
    query: ListQueues,
    /// Only a request with `MaxResults` gets a `NextToken`.
    is_paged: bool,
}

fn request(queue: QueueName, request: QueueRequest) -> Result<Request, Error> {
    Ok(Request { queue, work: Work::Queue(request) })
}

pub(super) fn create(input: &Input<'_>) -> Result<Request, Error> {
    let name = input.params.required("QueueName")?;
    if !is_queue_name(name) {
        return Err(Error::invalid(
            "Can only include alphanumeric characters, hyphens, or underscores. 1 to 80 in length",
        ));
    }
    let queue = QueueName::new(name);
    let attributes = input.params.text_map(&ATTRIBUTES)?;
    let (patch, options) = settings::patch(&queue, &attributes, input.account)?;
    if options.fifo.unwrap_or(false) != is_fifo_name(name) {
        return Err(Error::invalid(
            "The name of a FIFO queue must end with the .fifo suffix, and a queue with that suffix \
             needs the attribute FifoQueue set to true.",
        ));
    }
    let tags = read_tags(input.params, &CREATE_TAGS)?;
    let options = OptionsPatch { create_only: true, tags, ..options }.boxed();
    request(queue, QueueRequest::Create(Box::new(QueuePatch { options, ..patch })))
}

/// `patch` with `options`, for a queue that must exist.
pub(super) fn update(patch: QueuePatch, options: OptionsPatch) -> QueuePatch {
    let options = OptionsPatch { rules: Rules::Sqs, ..options }.boxed();
    QueuePatch { options, must_exist: true, ..patch }
}

pub(super) fn set_attributes(input: &Input<'_>) -> Result<Request, Error> {
    let (queue, attributes) = (input.queue()?, input.params.text_map(&ATTRIBUTES)?);
    if attributes.is_empty() {
        return Err(Error::missing("Attribute.Name"));
    }
    let (patch, options) = settings::patch(&queue, &attributes, input.account)?;
    request(queue, QueueRequest::Update(Box::new(update(patch, options))))
}

pub(super) fn tag(input: &Input<'_>) -> Result<Request, Error> {
    change_tags(input, read_tags(input.params, &TAGS)?, TAGS.json)
}

pub(super) fn untag(input: &Input<'_>) -> Result<Request, Error> {
    let keys = input.params.texts(&TAG_KEYS)?;
    change_tags(input, keys.into_iter().map(|key| (key.into(), None)).collect(), TAG_KEYS.json)
}

fn change_tags(input: &Input<'_>, tags: TextChanges, parameter: &str) -> Result<Request, Error> {
    let queue = input.queue()?;
    if tags.is_empty() {
        return Err(Error::missing(parameter));
    }
    let patch = update(QueuePatch::default(), OptionsPatch { tags, ..OptionsPatch::default() });
    request(queue, QueueRequest::Update(Box::new(patch)))
}

fn read_tags(params: Param<'_>, map: &Collection) -> Result<TextChanges, Error> {
    let fits = |text: &str, max| text.chars().nth(max).is_none() && is_xml_text(text);
    let mut tags = TextChanges::new();
    for (key, value) in params.text_map(map)? {
        if key.is_empty() || !fits(key, TAG_KEY_CHARS_MAX) || !fits(value, TAG_VALUE_CHARS_MAX) {
            let reason = format!(
                "A tag has a key of 1 to {TAG_KEY_CHARS_MAX} and a value of up to \
                 {TAG_VALUE_CHARS_MAX} printable characters"
            );
            return Err(Error::value(key, TAGS.json, &reason));
        }
        tags.push((key.into(), Some(value.into())));
    }
    Ok(tags)
}

pub(super) fn get_url(input: &Input<'_>) -> Result<Request, Error> {
    let name = input.params.required("QueueName")?;
    let queue = match input.params.text("QueueOwnerAWSAccountId")? {
        None | Some("") => queue_named(name).ok_or_else(Error::queue_missing),
        Some(owner) => queue_of(owner, name, input.account, Error::queue_missing),
    };
    request(queue?, QueueRequest::GetUrl)
}

pub(super) fn get_attributes(input: &Input<'_>) -> Result<Request, Error> {
    let queue = input.queue()?;
    let getters = settings::getters(&input.params.texts(&ATTRIBUTE_NAMES)?)?;
    request(queue, QueueRequest::GetAttributes(getters))
}

pub(super) fn list_tags(input: &Input<'_>) -> Result<Request, Error> {
    request(input.queue()?, QueueRequest::ListTags)
}

pub(super) fn purge(input: &Input<'_>) -> Result<Request, Error> {
    request(input.queue()?, QueueRequest::Purge)
}

pub(super) fn delete(input: &Input<'_>) -> Result<Request, Error> {
    request(input.queue()?, QueueRequest::Delete)
}

pub(super) fn list(input: &Input<'_>) -> Result<Request, Error> {
    let prefix = input.params.text("QueueNamePrefix")?.unwrap_or_default();
    request(QueueName::new(""), QueueRequest::List(Page::read(input.params, prefix)?))
}

pub(super) fn list_sources(input: &Input<'_>) -> Result<Request, Error> {
    request(input.queue()?, QueueRequest::ListSources(Page::read(input.params, "")?))
}

impl Page {
    fn read(params: Param<'_>, prefix: &str) -> Result<Page, Error> {
        let count = params.integer("MaxResults", 1..=PAGE_MAX)?;
        let previous = match params.text("NextToken")? {
            None | Some("") => String::new(),
            Some(token) => {
                let name = URL_SAFE_NO_PAD.decode(token).ok();
                let name = name.and_then(|name| String::from_utf8(name).ok());
                let name = name.filter(|name| is_queue_name(name));
                name.ok_or_else(|| Error::invalid("Invalid NextToken value."))?
            }
        };
        // Cut to a length that no name has, it still matches none.
        let prefix = format!("{prefix:.81}");
        let query = ListQueues { previous, prefix, per_page: count.unwrap_or(PAGE_MAX) + 1 };
        Ok(Page { query, is_paged: count.is_some() })
    }

    fn write(&self, call: &mut Call<'_>, list: &Collection, found: &[QueueName]) {
        let shown = &found[..found.len().min(self.query.per_page as usize - 1)];
        let urls: Vec<String> = shown.iter().map(|queue| call.site.url(queue)).collect();
        call.out.texts(list, &urls);
        if let Some(last) = shown.last().filter(|_| self.is_paged && shown.len() < found.len()) {
            call.out.text("NextToken", &URL_SAFE_NO_PAD.encode(last.as_str()));
        }
    }
}

impl QueueRequest {
    pub async fn run(self, call: &mut Call<'_>) -> Result<(), Error> {
        let Context { service, caller, project, .. } = call.cx;
        let queue = call.queue.clone();
        match self {
            QueueRequest::Create(patch) => {
                check_redrive(call, &patch).await?;
                let url = call.site.url(&queue);
                let put = Box::pin(service.put_queue(caller, project, queue, *patch, None));
                put.await.map_err(create_refused)?;
                call.out.text("QueueUrl", &url);
            }
            QueueRequest::Update(patch) => {
                check_redrive(call, &patch).await?;
                let put = Box::pin(service.put_queue(caller, project, queue, *patch, None));
                put.await.map_err(update_refused)?;
            }
            QueueRequest::GetUrl => {
                call.require_queue().await?;
                call.out.text("QueueUrl", &call.site.url(&queue));
            }
            QueueRequest::GetAttributes(getters) => {
                let (view, annotations) = service
                    .describe_queue_fully(caller, project, &queue, Freshness::Current)
                    .await?;
                let shown = Shown {
                    site: &call.site,
                    name: &queue,
                    queue: &view,
                    annotations: &annotations,
                };
                let values = getters.iter().filter_map(|(name, get)| Some((*name, get(&shown)?)));
                call.out.text_map(&ATTRIBUTES, &values.collect::<Vec<_>>());
            }
            QueueRequest::ListTags => {
                let found =
                    service.queue_annotations(caller, project, &queue, Freshness::Current).await?;
                let tags = found.tags.iter().map(|(key, value)| (&**key, value.to_string()));
                call.out.text_map(&TAGS, &tags.collect::<Vec<_>>());
            }
            QueueRequest::List(page) => {
                let found =
                    service.list_usable_queues(caller, project, &page.query, is_queue_name).await?;
                page.write(call, &QUEUE_URLS, &found);
            }
            QueueRequest::ListSources(page) => {
                let found = service
                    .dead_letter_sources(caller, project, &queue, &page.query, is_queue_name)
                    .await?;
                page.write(call, &SOURCE_URLS, &found);
                if found.is_empty() {
                    call.out.empty_list(&SOURCE_URLS);
                }
            }
            QueueRequest::Purge => service.clear(caller, project, queue, None).await?,
            QueueRequest::Delete => service.delete_queue(caller, project, queue, None).await?,
        }
        Ok(())
    }
}

fn create_refused(error: ServiceError) -> Error {
    let ServiceError::Rejected(Rejection::QueueDiffers { setting, .. }) = &error else {
        return error.into();
    };
    let attribute = settings::sqs_name(setting);
    let why = format!(
        "A queue already exists with the same name and a different value for attribute {attribute}"
    );
    Error::new(Code::QUEUE_EXISTS, why)
}

fn update_refused(error: ServiceError) -> Error {
    match error {
        ServiceError::Rejected(Rejection::QueueTypeFixed { .. }) => Error::new(
            Code::ATTRIBUTE_VALUE,
            "Invalid value for the parameter FifoQueue. Reason: Modifying queue type is not \
             supported.",
        ),
        error => error.into(),
    }
}
