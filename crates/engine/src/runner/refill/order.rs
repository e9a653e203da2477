//! The order of a refill from cluster version 6, which it reads from the index of `tables/line.rs`.
//!
//! It reads only the fleets that the entry has touched, only their lists that are open to a runner
//! with a vacancy, and of those only the first heads. A line that none of these runners can run
//! moves to a list that their kinds do not read, so it is passed over once.
//! Invariant: the lists stay as they are until the round ends, so each head is checked before use.

mod function;
mod shared_limits;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use bessemer_model::work::Priority;
use bessemer_model::{CodeId, Millis, PoolName};
use bessemer_seam::kv::{KvRead, Table};

use self::function::Function;
use super::{PROMOTED_AFTER, Round, STEPS_MAX, Stop, load_of, promoted};
use crate::fault::Fault;
use crate::pool::lookup::admits;
use crate::state::State;
use crate::tables::end_of;
use crate::tables::line::{self, Conditions, Fleet, Head, Line, List};
use crate::tables::prefixes::index;
use crate::tables::rotation::{self, FIRST_TURN};
use crate::task::lines::current_head;
use crate::task::lookup::lines::{OpenList, Pages, Search, Taker, read_head};

/// Steps that a list counts as, because every start compares the first heads of all lists.
const LIST_STEPS: usize = 4;
/// Heads of each list that are searched for a task that has long lacked resources.
const OVERDUE_HEADS_MAX: usize = 8;

/// A list while the round takes heads from it.
struct Cursor {
    line: Line,
    /// As in `OpenList`, but indexes of the round's runners.
    takers: Vec<usize>,
    /// Those that were read, and those that have replaced them.
    heads: BTreeSet<Head>,
    /// No head in `pages` is before this one.
    read_until: Option<Head>,
    pages: Pages,
}

impl Cursor {
    fn first(&mut self, rows: &dyn KvRead) -> Result<Option<Head>, Fault> {
        while !self.pages.is_empty()
            && self.heads.first().is_none_or(|it| Some(*it) > self.read_until)
        {
            let page = self.pages.read_next(rows)?;
            self.read_until = page.last().copied();
            self.heads.extend(page);
        }
        Ok(self.heads.first().copied())
    }
}

/// The tasks of one project, fleet, priority and pool, among which keys take turns.
struct Group {
    project: u64,
    fleet: Fleet,
    cursors: Vec<Cursor>,
    /// Runners for which one of its tasks was deferred.
    spent: Vec<usize>,
    /// Whether it was searched for overdue tasks.
    is_reviewed: bool,
}

type Groups = BTreeMap<(Fleet, u64, Priority, PoolName), Group>;

/// The next task of a group.
#[derive(Clone)]
struct Pick {
    line: Line,
    head: Head,
    /// The age with which the group competes: that of its next task with a key, or without one.
    since: Millis,
}

struct Order<'a> {
    round: &'a mut Round,
    functions: BTreeMap<CodeId, Function>,
    /// By project: its load, if it may start a task.
    loads: BTreeMap<u64, Option<u64>>,
}

pub(super) fn fill(round: &mut Round, state: &mut State) -> Result<(), Stop> {
    let mut order = Order { round, functions: BTreeMap::new(), loads: BTreeMap::new() };
    let mut groups = Groups::new();
    for fleet in order.touched_fleets(state)? {
        order.open_fleet(state, fleet, &mut groups)?;
    }
    let mut groups = Vec::from_iter(groups.into_values());
    let mut next = order.first(state, &mut groups)?;
    order.round.defer_queues(state, next.is_some())?;
    while let Some((index, first)) = next {
        order.round.check_bounds(state)?;
        let pick = order.take_turn(state, first.clone())?;
        if !order.start(state, &pick)? {
            order.defer(&pick);
            groups[index].spent.extend(order.defer(&first));
        }
        next = order.first(state, &mut groups)?;
    }
    Ok(())
}

impl Order<'_> {
    fn touched_fleets(&mut self, state: &mut State) -> Result<BTreeSet<Fleet>, Stop> {
        let (mut fleets, mut from) =
            (std::mem::take(&mut state.lines.fleets), index::LINE_LIST.to_vec());
        while state.lines.is_general
            && let Some((key, _)) =
                state.rows.list(Table::Index, &from, &end_of(index::LINE_LIST.bytes()), 1)?.pop()
        {
            self.round.spend(LIST_STEPS)?;
            let fleet = List::from_key(&key)?.fleet;
            fleets.insert(fleet);
            from = end_of(&line::fleet_prefix(fleet));
        }
        Ok(fleets)
    }

    fn open_fleet(
        &mut self,
        state: &mut State,
        fleet: Fleet,
        groups: &mut Groups,
    ) -> Result<(), Stop> {
        let Some(search) = Search::start(&state.rows, fleet)? else { return Ok(()) };
        self.round.read_fleet(state, fleet)?;
        let (indexes, runners): (Vec<usize>, Vec<Taker<'_>>) = (self.round.vacant(fleet))
            .map(|(index, it)| {
                let capabilities = it.row.capabilities.as_ref();
                (index, Taker { id: &it.id, pools: &it.row.pools, capabilities })
            })
            .unzip();
        if runners.is_empty() {
            return Ok(());
        }
        let (lists, count) = search.open_lists(&state.rows, &runners, STEPS_MAX)?;
        self.round.spend(count + lists.len() * LIST_STEPS)?;
        for OpenList { list, takers, pages } in lists {
            let cursors = if list.line.is_all() {
                self.search_whole(state, &list, pages)?
            } else {
                let takers = takers.into_iter().map(|at| indexes[at]).collect();
                let (line, heads) = (list.line, BTreeSet::new());
                vec![Cursor { line, takers, heads, read_until: None, pages }]
            };
            for cursor in cursors {
                let (project, Line { priority, pool, .. }) = (list.project, cursor.line.clone());
                let new =
                    || Group { project, fleet, cursors: vec![], spent: vec![], is_reviewed: false };
                let group = groups.entry((fleet, project, priority, pool)).or_insert_with(new);
                group.cursors.push(cursor);
            }
        }
        Ok(())
    }

    /// A cursor for each line of the code packages that are listed as a whole.
    fn search_whole(
        &mut self,
        state: &State,
        list: &List,
        mut pages: Pages,
    ) -> Result<Vec<Cursor>, Stop> {
        let (mut pools, mut cursors) = (BTreeMap::<PoolName, Vec<usize>>::new(), Vec::new());
        for (index, runner) in self.round.vacant(list.fleet) {
            runner.row.pools.iter().for_each(|it| pools.entry(it.clone()).or_default().push(index));
        }
        while !pages.is_empty() {
            for Head { code, .. } in pages.read_next(&state.rows)? {
                self.round.spend(pools.len() * Priority::ALL.len())?;
                for (pool, takers) in &pools {
                    for (priority, is_keyed) in
                        Priority::ALL.into_iter().flat_map(|it| [(it, false), (it, true)])
                    {
                        let line = Line { priority, pool: pool.clone(), is_keyed };
                        if let Some(head) = read_head(&state.rows, code, &line)?
                            && admits(&state.rows, pool, list.project)?
                        {
                            self.round.spend(LIST_STEPS)?;
                            let (takers, heads, pages) =
                                (takers.clone(), [head].into(), Pages::default());
                            cursors.push(Cursor { line, takers, heads, read_until: None, pages });
                        }
                    }
                }
            }
        }
        Ok(cursors)
    }

    /// The task that goes first, with the index of its group. Removes the groups that are done.
    fn first(
        &mut self,
        state: &mut State,
        groups: &mut Vec<Group>,
    ) -> Result<Option<(usize, Pick)>, Stop> {
        let (mut best, mut index) = (None, 0);
        while let Some(group) = groups.get_mut(index) {
            let Some(load) = self.load(state, group.project)? else {
                groups.swap_remove(index);
                continue;
            };
            let Some(pick) = self.next_of(state, group)? else {
                groups.swap_remove(index);
                continue;
            };
            let priority = promoted(pick.line.priority, pick.since, state.now());
            let rank = (Reverse(priority), load, pick.since, pick.head.task);
            if best.as_ref().is_none_or(|(first, _)| rank < *first) {
                best = Some((rank, (index, pick)));
            }
            index += 1;
        }
        Ok(best.map(|(_, found)| found))
    }

    fn load(&mut self, state: &State, project: u64) -> Result<Option<u64>, Fault> {
        if let Some(known) = self.loads.get(&project) {
            return Ok(*known);
        }
        let usage = state.work_usage(project)?;
        let load = usage.may_start().then(|| load_of(project, &usage));
        self.loads.insert(project, load);
        Ok(load)
    }

    fn next_of(&mut self, state: &mut State, group: &mut Group) -> Result<Option<Pick>, Stop> {
        let mut heads: [Option<Head>; 2] = [None; 2];
        for cursor in &mut group.cursors {
            let head = self.first_of(state, cursor, &group.spent)?;
            let best = &mut heads[usize::from(cursor.line.is_keyed)];
            *best = best.iter().copied().chain(head).min();
        }
        let Some(pick) = self.pick(state, &group.cursors[0].line, heads)? else { return Ok(None) };
        if group.fleet.is_none() && !group.is_reviewed && is_overdue(pick.since, state) {
            group.is_reviewed = true;
            self.defer_overdue(state, group)?;
        }
        Ok(Some(pick))
    }

    /// The list's first head that one of its runners can run.
    fn first_of(
        &mut self,
        state: &mut State,
        cursor: &mut Cursor,
        spent: &[usize],
    ) -> Result<Option<Head>, Stop> {
        cursor.takers.retain(|index| self.round.is_vacant(*index) && !spent.contains(index));
        while !cursor.takers.is_empty()
            && let Some(head) = cursor.first(&state.rows)?
        {
            let function = self.function(state, head.code)?;
            let current = match Conditions::of(&function.code.row).admit(&cursor.line) {
                true => current_head(state, &cursor.line, head)?,
                false => None,
            };
            if current == Some(head) {
                if cursor.takers.iter().any(|index| function.fits(*index)) {
                    return Ok(Some(head));
                }
                let refusers = self.refusers(state, head.code)?;
                state.lines.set_refusers(&cursor.line, head, refusers);
            }
            cursor.heads.remove(&head);
            cursor.heads.extend(current.filter(|it| *it != head));
        }
        Ok(None)
    }

    /// Chooses between the next task without a key and that with one, as
    /// `read_waiting::in_turns` does. `line` has their priority and pool.
    fn pick(
        &self,
        state: &State,
        line: &Line,
        heads: [Option<Head>; 2],
    ) -> Result<Option<Pick>, Fault> {
        let (head, is_keyed, since) = match heads {
            [None, None] => return Ok(None),
            [Some(head), None] => (head, false, head.since),
            [None, Some(head)] => (head, true, head.since),
            [Some(plain), Some(keyed)] => {
                let code = &self.functions[&plain.code].code.row;
                let turn = code.flow.unkeyed_turn(line.priority, &line.pool).max(FIRST_TURN);
                let rotation = rotation::get(&state.rows, code.project)?;
                let passes = rotation.was_keyed
                    && plain.code != keyed.code
                    && (plain.since, plain.task) < (keyed.since, keyed.task);
                let is_keyed = rotation.against_unkeyed(keyed.order) <= turn && !passes;
                (if is_keyed { keyed } else { plain }, is_keyed, plain.since.min(keyed.since))
            }
        };
        Ok(Some(Pick { line: Line { is_keyed, ..line.clone() }, head, since }))
    }

    /// Placement ranks a task that has long lacked resources by rules of its own.
    fn defer_overdue(&mut self, state: &mut State, group: &Group) -> Result<(), Stop> {
        // Where keys take turns, tasks trade their ages.
        let has_keys = group.cursors.iter().any(|cursor| cursor.line.is_keyed);
        for Cursor { line, heads, .. } in &group.cursors {
            for head in heads.iter().take(OVERDUE_HEADS_MAX) {
                if (has_keys || is_overdue(head.since, state))
                    && self.function(state, head.code)?.code.row.running == 0
                    && self.fits_any(head.code, &line.pool)
                    && !self.waiting_task(state, *head)?.resources.is_empty()
                {
                    self.defer(&Pick { line: line.clone(), head: *head, since: head.since });
                }
            }
        }
        Ok(())
    }

    /// Returns whether the task was assigned.
    fn start(&mut self, state: &mut State, pick: &Pick) -> Result<bool, Stop> {
        let id = pick.head.code;
        let (task, takers) =
            (self.waiting_task(state, pick.head)?, self.takers(id, &pick.line.pool));
        let (code, followers) = (&self.functions[&id].code, self.round.followers);
        let Some(taker) = self.round.choose(state, code, &task, &takers)? else { return Ok(false) };
        if !self.round.assign(state, task.id, taker)? {
            return Ok(false);
        }
        self.loads.remove(&code.row.project);
        self.read_ahead(state, pick, self.round.followers > followers)?;
        Ok(true)
    }

    /// Returns the runners that could take the task.
    fn defer(&mut self, pick: &Pick) -> Vec<usize> {
        let takers = self.takers(pick.head.code, &pick.line.pool);
        self.round.defer(&self.functions[&pick.head.code].code, &takers);
        takers
    }
}

fn is_overdue(since: Millis, state: &State) -> bool {
    since.after(PROMOTED_AFTER) <= state.now()
}
