//! A worker's image, stack traces, batch responses and HTTP responses.
#![no_main]

bessemer_fuzz::target!(|input| {
    bessemer_duties::fuzz::batch_response(input);
    bessemer_duties::fuzz::http_response(input);
    bessemer_runner::fuzz::image(input);
    bessemer_runner::fuzz::response_file(input);
    bessemer_model::fuzz::failure_log(input)
});
