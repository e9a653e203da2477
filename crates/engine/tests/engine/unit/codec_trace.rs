//! Unit tests of `src/codec/trace.rs`.

use bessemer_engine::internals::codec::bytes::{Reader, Writer};
use bessemer_engine::internals::codec::trace::*;
use bessemer_engine::internals::fault::DecodeError;
use bessemer_model::TraceContext;

fn encode(traces: &[Option<TraceContext>]) -> Vec<u8> {
    let mut writer = Writer::default();
    put_traces(&mut writer, 7, traces.iter().map(Option::as_ref));
    writer.finish()
}

fn decode(bytes: &[u8], count: usize) -> Result<Vec<Option<TraceContext>>, DecodeError> {
    let (mut reader, mut traces) = (Reader::new("traces", bytes), vec![None; count]);
    take_traces(&mut reader, 7, traces.iter_mut())?;
    reader.end()?;
    Ok(traces)
}

#[test]
fn a_list_of_traces_has_one_compact_form() {
    let trace = |id| TraceContext::new([id; 16], [id; 8], 1, "a=b");
    let mixed = [None, trace(1), None, trace(1), trace(2), trace(1)];
    assert_eq!(decode(&encode(&mixed), 6).unwrap(), mixed);
    assert!(encode(&[None, None]).is_empty());
    let one = encode(&[trace(1)]);
    assert_eq!(encode(&vec![trace(1); 100]).len(), one.len() + 99);
    assert!(decode(&[&one[..], &one[1..]].concat(), 2).is_err());
    assert!(decode(&[7, ABSENT], 1).is_err() && decode(&[7, AS_PREVIOUS], 1).is_err());
}
