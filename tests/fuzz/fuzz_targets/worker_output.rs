//! A worker's image, stack traces, batch responses, HTTP responses and successors.
#![no_main]

bessemer_fuzz::target!(|input| {
    bessemer_duties::fuzz::batch_response(input);
    bessemer_duties::fuzz::http_response(input);
    bessemer_gateway::fuzz::successor(input);
    bessemer_runner::fuzz::image(input);
    bessemer_runner::fuzz::response_file(input);
    bessemer_model::fuzz::failure_log(input)
});
