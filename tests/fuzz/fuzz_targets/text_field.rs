//! Short texts of the APIs: references, permissions, routes, cursors, URLs, times and rates.
#![no_main]

bessemer_fuzz::target!(|input| {
    bessemer_model::fuzz::text_field(input);
    bessemer_service::fuzz::text_field(input)
});
