//! The tasks of a simulation, found by number without a search.
//!
//! Invariant: an id names one task for ever: places are used again, ids are not.

use super::state::{Life, Task};

/// A place, and how many tasks had it before.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct TaskId {
    place: u32,
    generation: u32,
}

/// The future that `block_on` drives. Of no other generation: it is put there by itself.
pub(crate) const MAIN_TASK: TaskId = TaskId { place: 0, generation: 0 };

struct Place {
    generation: u32,
    /// With its number in the order of all tasks.
    task: Option<(u64, Task)>,
}

pub(crate) struct Tasks {
    places: Vec<Place>,
    free: Vec<u32>,
    made: u64,
}

impl Default for Tasks {
    fn default() -> Tasks {
        Tasks { places: vec![Place { generation: 0, task: None }], free: Vec::new(), made: 0 }
    }
}

impl Tasks {
    /// The id of the task that is inserted next.
    pub fn next_id(&self) -> TaskId {
        match self.free.last() {
            Some(&place) => TaskId { place, generation: self.places[place as usize].generation },
            None => TaskId { place: self.places.len() as u32, generation: 0 },
        }
    }

    pub fn insert(&mut self, task: Task) {
        self.made += 1;
        let task = Some((self.made, task));
        match self.free.pop() {
            Some(place) => self.places[place as usize].task = task,
            None => self.places.push(Place { generation: 0, task }),
        }
    }

    /// Puts the main task in its place.
    pub fn insert_main(&mut self, task: Task) {
        self.places[0].task = Some((0, task));
    }

    pub fn get(&self, id: TaskId) -> Option<&Task> {
        let place = self.places.get(id.place as usize)?;
        place.task.as_ref().filter(|_| place.generation == id.generation).map(|(_, task)| task)
    }

    pub fn get_mut(&mut self, id: TaskId) -> Option<&mut Task> {
        let place = self.places.get_mut(id.place as usize)?;
        let is_it = place.generation == id.generation;
        place.task.as_mut().filter(|_| is_it).map(|(_, task)| task)
    }

    pub fn remove(&mut self, id: TaskId) -> Option<Task> {
        self.get(id)?;
        let place = &mut self.places[id.place as usize];
        let (_, task) = place.task.take()?;
        if id != MAIN_TASK {
            place.generation += 1;
            self.free.push(id.place);
        }
        Some(task)
    }

    /// Takes all tasks of `life` out, the oldest first.
    pub fn take_of(&mut self, life: Life) -> Vec<Task> {
        let ids = self.places.iter().enumerate().filter_map(|(number, place)| {
            let (made, task) = place.task.as_ref()?;
            let id = TaskId { place: number as u32, generation: place.generation };
            (task.life == life).then_some((*made, id))
        });
        let mut ids: Vec<(u64, TaskId)> = ids.collect();
        ids.sort_by_key(|(made, _)| *made);
        ids.into_iter().filter_map(|(_, id)| self.remove(id)).collect()
    }

    pub fn len(&self) -> usize {
        self.places.len() - self.free.len()
    }
}
