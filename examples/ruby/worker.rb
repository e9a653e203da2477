# Prints how often each word occurs in the payload's text.
require "bundler/setup"
require "json"
require "word_count"

payload = JSON.parse(File.read(ENV.fetch("PAYLOAD_FILE")))
puts JSON.generate(WordCount.of(payload.fetch("text")))
