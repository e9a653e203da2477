//! The checker of moves accepts exactly one revision for each task.

use bessemer_model::TaskId;
use bessemer_simulator::flow::check::Findings;
use bessemer_simulator::flow::revisions::{Step, check};

#[test]
fn only_the_revision_of_the_last_move_is_accepted() {
    let (task, retry) = (TaskId(1), TaskId(2));
    let upload = |is_latest, moves| Step::Uploaded { is_latest, moves };
    let pinned = upload(false, false);
    for (while_running, expected) in [
        ([pinned, pinned], 1),
        ([pinned, Step::Moved], 2),
        ([upload(false, true), pinned], 2),
        ([upload(true, false), pinned], 3),
    ] {
        let mut steps = vec![pinned, Step::Submitted(task)];
        steps.push(Step::Started { task, retry: Some(retry) });
        steps.extend(while_running);
        steps.push(Step::Started { task: retry, retry: None });
        for revision in 1..=3 {
            let mut findings = Findings::default();
            check(&steps, &[(task, 1), (retry, revision)].into(), &mut findings);
            assert_eq!(findings.violations.is_empty(), revision == expected, "{steps:?}");
        }
    }
}
