//! How much memory, how many files and threads the state may use, and what that makes of
//! RocksDB's many settings.
//!
//! Not here: reading a configuration.
//! Relations: unflushed state <= `memtable_bytes_total` * `MEMTABLES_MAX` at any moment, and with
//! it the part of the log that is replayed after a crash.

use bessemer_seam::kv::Table;
use rocksdb::{BlockBasedIndexType, BlockBasedOptions, Cache, ColumnFamilyDescriptor};
use rocksdb::{DBCompressionType, DataBlockIndexType, LogLevel, Options};

/// Memtables of one table that may exist at a time: one filling, the rest on their way to disk.
/// Writes wait when all are full.
const MEMTABLES_MAX: i32 = 3;
/// Files of a table that wait for compaction, from which writes are slowed and stopped. A checkpoint waits for the first
/// bound, too, and all applying with it. RocksDB's 20 and 36 are for files of a full memtable; ours are a flush of
/// `flush_every_bytes` each, and twenty come within one long compaction.
const WAITING_FILES_SLOW: i32 = 64;
const WAITING_FILES_MAX: i32 = 96;
/// Written pages handed to the device at a time, in bytes: no burst that delays the log's fsync.
const SYNC_STEP_BYTES: u64 = 1 << 20;
/// Size of a block, in bytes: what one point read costs.
const BLOCK_BYTES: usize = 8 << 10;
/// No file is cut before it has some blocks.
const FILE_BYTES_MIN: u64 = 64 << 10;
/// Bits per key of a Bloom filter: about one false answer in a hundred.
const FILTER_BITS_PER_KEY: f64 = 10.0;
/// Files of bodies go to the level of the oldest after so long, however few their deletions are: bodies may be large.
const BODIES_FREED_SECONDS: u64 = 120;
/// A file of bodies is cut before it spans more than so many below it. Else one with both ends of a queue would have all
/// between them written again.
const BODY_FILES_SPANNED_MAX: u64 = 4;
/// Every file is rewritten at least this often, so that quiet queues give their space back.
const PERIODIC_COMPACTION_SECONDS: u64 = 24 * 3600;
/// Blocks of files that compaction has replaced leave the cache. Else a node whose queues are short would fill all of it
/// with them, hour after hour. All blocks are looked for: with the 300 that RocksDB's `options.h` proposes, half stayed.
const UNCACHE: &str = "uncache_aggressiveness=999";
/// RocksDB's own diary: four files of 4 MiB at most.
const DIARY_FILES: usize = 4;
const DIARY_BYTES: usize = 4 << 20;

/// Bounds of one group's state on a machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StorageOptions {
    /// Blocks, indexes and filters read from files, in bytes. Shared by all open states.
    pub block_cache_bytes: usize,
    /// Writes gathered in memory, over all tables, before they are flushed to files, in bytes.
    /// Messages that come and go within it never reach a file. Also bounds replay after a crash.
    pub memtable_bytes_total: usize,
    /// Size a file of bodies is cut at, in bytes; a snapshot travels in these pieces.
    pub file_bytes: u64,
    /// Threads for flushing and compaction. With fewer than three, a long compaction of one table holds up the others.
    pub background_jobs: u32,
    /// Files kept open at a time.
    pub open_files_max: u32,
}

impl Default for StorageOptions {
    /// For a machine of 2 cores and 2 to 8 GiB.
    fn default() -> StorageOptions {
        StorageOptions {
            block_cache_bytes: 256 << 20,
            memtable_bytes_total: 128 << 20,
            file_bytes: 32 << 20,
            background_jobs: 3,
            open_files_max: 512,
        }
    }
}

/// Options with the cache that all states opened with them share.
#[derive(Clone)]
pub(super) struct Tuning {
    options: StorageOptions,
    cache: Cache,
    bodies_freed_seconds: u64,
}

impl Tuning {
    pub(super) fn new(options: StorageOptions) -> Tuning {
        let cache = Cache::new_lru_cache(options.block_cache_bytes);
        Tuning { options, cache, bodies_freed_seconds: BODIES_FREED_SECONDS }
    }

    /// Settings of a database; with `create`, an empty one is made where there is none.
    pub(super) fn database(&self, create: bool) -> Options {
        let mut options = Options::default();
        options.create_if_missing(create);
        options.create_missing_column_families(create);
        // Without a write-ahead log, this alone keeps the tables at one point in time.
        options.set_atomic_flush(true);
        options.set_db_write_buffer_size(self.options.memtable_bytes_total);
        options.set_max_background_jobs(to_i32(self.options.background_jobs));
        options.set_max_open_files(to_i32(self.options.open_files_max));
        options.set_bytes_per_sync(SYNC_STEP_BYTES);
        // Closing a view must not delete files on the caller's thread.
        options.set_avoid_unnecessary_blocking_io(true);
        options.set_log_level(LogLevel::Warn);
        options.set_keep_log_file_num(DIARY_FILES);
        options.set_max_log_file_size(DIARY_BYTES);
        options.set_stats_dump_period_sec(0);
        options.set_stats_persist_period_sec(0);
        options
    }

    /// One descriptor per table.
    pub(super) fn tables(&self) -> Vec<ColumnFamilyDescriptor> {
        Table::ALL
            .into_iter()
            .map(|table| ColumnFamilyDescriptor::new(table_name(table), self.table(table)))
            .collect()
    }

    fn table(&self, table: Table) -> Options {
        let mut options =
            Options::default().get_options_from_string(UNCACHE).expect("this RocksDB knows it");
        // The total decides when to flush; no table alone fills sooner.
        options.set_write_buffer_size(self.options.memtable_bytes_total);
        options.set_max_write_buffer_number(MEMTABLES_MAX);
        options.set_level_zero_slowdown_writes_trigger(WAITING_FILES_SLOW);
        options.set_level_zero_stop_writes_trigger(WAITING_FILES_MAX);
        let file_bytes = (self.options.file_bytes / times_smaller(table)).max(FILE_BYTES_MIN);
        options.set_target_file_size_base(file_bytes);
        // A flush has both ends of a queue, so all of this level is written again with it.
        options.set_max_bytes_for_level_base(2 * file_bytes);
        options.set_compression_type(DBCompressionType::Lz4);
        options.set_periodic_compaction_seconds(PERIODIC_COMPACTION_SECONDS);
        let deletions = deletions_max(table);
        options.add_compact_on_deletion_collector_factory(2 * deletions, deletions, 0.0);
        let mut blocks = BlockBasedOptions::default();
        blocks.set_block_cache(&self.cache);
        blocks.set_block_size(BLOCK_BYTES);
        // Index and filter blocks count against the cache, so that memory stays bounded.
        blocks.set_cache_index_and_filter_blocks(true);
        blocks.set_cache_index_and_filter_blocks_with_high_priority(true);
        blocks.set_pin_l0_filter_and_index_blocks_in_cache(true);
        // In pieces: those of a file with millions of rows are larger than what the cache keeps, and would be read anew
        // for each row.
        blocks.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
        blocks.set_partition_filters(true);
        match table {
            // A handful of rows, and rows that are only scanned: a filter would be dead weight.
            Table::Meta | Table::Index => {}
            Table::Row => point_reads(&mut blocks),
            Table::Body => {
                point_reads(&mut blocks);
                // A body that is asked for exists: no filters where nearly all of it lies.
                options.set_optimize_filters_for_hits(true);
                // Nothing expires by it where compaction goes by levels.
                options.set_ttl(self.bodies_freed_seconds);
                options.set_max_compaction_bytes(BODY_FILES_SPANNED_MAX * file_bytes);
            }
        }
        options.set_block_based_table_factory(&blocks);
        options
    }
}

/// How many times smaller the files of a table are than those of bodies. Compaction costs by the row, and the index of ten
/// million messages has 27 MB: in one file, it would be written again as a whole with each flush.
fn times_smaller(table: Table) -> u64 {
    match table {
        Table::Meta | Table::Body => 1,
        Table::Row => 16,
        Table::Index => 64,
    }
}

/// A file is compacted early for so many deletions among twice as many neighbors. That writes whole files below it again,
/// which fewer are not worth. Source: decision 0030.
fn deletions_max(table: Table) -> usize {
    match table {
        // Scans for tasks pass them each time.
        Table::Index => 2 << 10,
        Table::Meta | Table::Row | Table::Body => 8 << 10,
    }
}

fn point_reads(blocks: &mut BlockBasedOptions) {
    blocks.set_bloom_filter(FILTER_BITS_PER_KEY, false);
    blocks.set_data_block_index_type(DataBlockIndexType::BinaryAndHash);
}

fn to_i32(number: u32) -> i32 {
    i32::try_from(number).unwrap_or(i32::MAX)
}

/// Name of a table's column family. On disk: never changed.
pub(super) fn table_name(table: Table) -> &'static str {
    match table {
        Table::Meta => "meta",
        Table::Row => "row",
        Table::Index => "index",
        Table::Body => "body",
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::ops::Range;
    use std::time::{Duration, Instant};

    use rocksdb::{ColumnFamily, DB, WaitForCompactOptions, WriteBatch};

    use super::*;

    /// Bodies whose deletion is worth a compaction.
    const MANY: u32 = 10_000;

    /// A table of bodies, all of them in its last level.
    struct Bodies {
        db: DB,
        _dir: tempfile::TempDir,
    }

    impl Bodies {
        fn new(tuning: &Tuning, count: u32) -> Bodies {
            let dir = tempfile::tempdir().unwrap();
            let db = DB::open_cf_descriptors(&tuning.database(true), dir.path(), tuning.tables());
            let bodies = Bodies { db: db.unwrap(), _dir: dir };
            for key in 0..count {
                bodies.db.put_cf(bodies.table(), key.to_be_bytes(), [7; 1000]).unwrap();
                if (key + 1).is_multiple_of(MANY / 4) {
                    bodies.db.flush_cf(bodies.table()).unwrap();
                }
            }
            bodies.db.compact_range_cf(bodies.table(), None::<&[u8]>, None::<&[u8]>);
            bodies
        }

        fn table(&self) -> &ColumnFamily {
            self.db.cf_handle(table_name(Table::Body)).unwrap()
        }

        /// In one flush, and with the compactions that this asks for.
        fn delete(&self, keys: Range<u32>) {
            let mut batch = WriteBatch::default();
            keys.for_each(|key| batch.single_delete_cf(self.table(), key.to_be_bytes()));
            self.db.write(batch).unwrap();
            self.db.flush_cf(self.table()).unwrap();
            self.db.wait_for_compact(&WaitForCompactOptions::default()).unwrap();
        }

        /// Deleted or not.
        fn in_files(&self) -> u64 {
            let files = self.db.live_files().unwrap();
            files.iter().map(|file| file.num_entries - file.num_deletions).sum()
        }
    }

    /// For what is done in the background.
    fn until(what: &str, holds: impl Fn() -> bool) {
        let deadline = Instant::now() + Duration::from_secs(60);
        while !holds() {
            assert!(Instant::now() < deadline, "waited in vain until {what}");
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    #[test]
    fn blocks_of_files_that_are_gone_leave_the_cache() {
        let tuning = Tuning::new(StorageOptions::default());
        let bodies = Bodies::new(&tuning, MANY);
        for key in 0..MANY {
            assert!(bodies.db.get_cf(bodies.table(), key.to_be_bytes()).unwrap().is_some());
        }
        assert!(tuning.cache.get_usage() > 8_000_000);
        bodies.delete(0..MANY);
        until("the cache is empty", || tuning.cache.get_usage() < 200_000);
    }

    #[test]
    fn files_are_written_again_for_many_deletions_and_not_for_few() {
        let tuning = Tuning::new(StorageOptions::default());
        let bodies = Bodies::new(&Tuning { bodies_freed_seconds: 3600, ..tuning }, 3 * MANY);
        bodies.delete(0..1000);
        assert_eq!(bodies.in_files(), u64::from(3 * MANY));
        bodies.delete(1000..2 * MANY);
        assert_eq!(bodies.in_files(), u64::from(MANY));
    }

    #[test]
    fn few_bodies_give_their_space_back_when_nothing_more_is_written() {
        let tuning = Tuning::new(StorageOptions::default());
        let bodies = Bodies::new(&Tuning { bodies_freed_seconds: 1, ..tuning }, 100);
        bodies.delete(0..90);
        until("ten are left", || bodies.in_files() == 10);
    }

    #[test]
    fn what_lies_between_the_ends_of_a_queue_is_not_written_again() {
        let tuning = Tuning::new(StorageOptions { file_bytes: 0, ..StorageOptions::default() });
        let bodies = Bodies::new(&Tuning { bodies_freed_seconds: 1, ..tuning }, 4 * MANY);
        let names = || bodies.db.live_files().unwrap().into_iter().map(|file| file.name);
        let before: BTreeSet<String> = names().collect();
        let spanned = BODY_FILES_SPANNED_MAX as usize;
        assert!((2 * spanned..20).contains(&before.len()), "RocksDB's own bound is 25: {before:?}");
        bodies.db.put_cf(bodies.table(), (4 * MANY).to_be_bytes(), [7; 1000]).unwrap();
        bodies.delete(0..1);
        until("the first is gone", || bodies.in_files() == u64::from(4 * MANY));
        let kept = names().filter(|name| before.contains(name)).count();
        assert!(kept >= before.len() - 2, "{kept} of {}", before.len());
    }
}
