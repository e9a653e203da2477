//! Lists that the API returns a page at a time.

use bessemer_model::limits::{PER_PAGE_DEFAULT, PER_PAGE_MAX};

/// Which part of a list to show.
#[derive(Debug, clap::Args)]
pub struct Paging {
    /// Start after the entry with this id or name.
    #[arg(long, value_name = "ID")]
    previous: Option<String>,
    /// Number of entries to show, 1 to 100.
    #[arg(long, value_name = "N", default_value_t = PER_PAGE_DEFAULT)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(PER_PAGE_MAX)))]
    per_page: u32,
    /// Show all entries instead of one page.
    #[arg(long)]
    all: bool,
}

pub struct Page<T> {
    pub entries: Vec<T>,
    /// The `previous` of the next page, if there may be one.
    pub next: Option<String>,
}

impl<T> Page<T> {
    /// For a list in which only a full page has a successor.
    pub fn new(entries: Vec<T>, size: u32, key: impl Fn(&T) -> String) -> Page<T> {
        let next = entries.last().filter(|_| entries.len() >= size as usize).map(key);
        Page { entries, next }
    }
}

impl Paging {
    pub const ALL: Paging = Paging { previous: None, per_page: PER_PAGE_MAX, all: true };

    /// The selected entries; `next` is set if more follow. `page` takes `previous` and a size.
    pub async fn fetch<T>(
        &self,
        mut page: impl AsyncFnMut(String, u32) -> anyhow::Result<Page<T>>,
    ) -> anyhow::Result<Page<T>> {
        let size = if self.all { PER_PAGE_MAX } else { self.per_page };
        let mut found = page(self.previous.clone().unwrap_or_default(), size).await?;
        while let Some(next) = found.next.take() {
            let more = page(next.clone(), if self.all { size } else { 1 }).await?;
            if !self.all {
                found.next = (!more.entries.is_empty() || more.next.is_some()).then_some(next);
                break;
            }
            found.entries.extend(more.entries);
            found.next = more.next;
        }
        Ok(found)
    }
}
