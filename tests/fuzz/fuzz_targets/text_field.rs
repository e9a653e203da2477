//! Short API texts: references, permissions, routes, cursors, headers, URLs, times and rates.
#![no_main]

bessemer_fuzz::target!(|input| {
    bessemer_duties::fuzz::route_event(input);
    bessemer_gateway::fuzz::text_field(input);
    bessemer_service::fuzz::redaction(input);
    bessemer_model::fuzz::text_field(input);
    bessemer_service::fuzz::text_field(input)
});
