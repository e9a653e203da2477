//! Waiting for one of two things, or for all of several, without a library: the first is asked
//! first.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::task::Poll;

use bessemer_seam::BoxFuture;

/// Which of the two was ready.
pub(crate) enum First<A, B> {
    Left(A),
    Right(B),
}

/// Completes with whichever is ready first; `left` wins when both are.
///
/// Neither future is dropped by this: the one that lost can be waited for again.
pub(crate) async fn race<A, B>(
    mut left: Pin<&mut (dyn Future<Output = A> + Send)>,
    mut right: Pin<&mut (dyn Future<Output = B> + Send)>,
) -> First<A, B> {
    poll_fn(|cx| {
        if let Poll::Ready(value) = left.as_mut().poll(cx) {
            return Poll::Ready(First::Left(value));
        }
        right.as_mut().poll(cx).map(First::Right)
    })
    .await
}

/// Completes as `work` does. Calls `then` when that has begun, unless it was over at once.
pub(crate) async fn once_begun<T>(
    mut work: Pin<&mut impl Future<Output = T>>,
    then: impl FnOnce(),
) -> T {
    let mut then = Some(then);
    poll_fn(|cx| {
        let polled = work.as_mut().poll(cx);
        if let Some(then) = then.take()
            && polled.is_pending()
        {
            then();
        }
        polled
    })
    .await
}

/// Completes when all of them have; the results in order. Each is begun before the next.
pub(crate) async fn all<T>(mut waiting: Vec<BoxFuture<'_, T>>) -> Vec<T> {
    if let [one] = &mut waiting[..] {
        return vec![one.await];
    }
    let mut results: Vec<Option<T>> = waiting.iter().map(|_| None).collect();
    poll_fn(|cx| {
        let mut done = true;
        for (one, result) in waiting.iter_mut().zip(&mut results) {
            if result.is_none() {
                match one.as_mut().poll(cx) {
                    Poll::Ready(value) => *result = Some(value),
                    Poll::Pending => done = false,
                }
            }
        }
        if done { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
    results.into_iter().map(|result| result.expect("all are ready")).collect()
}
