Gem::Specification.new do |spec|
  spec.name = "word_count"
  spec.version = "1.0.0"
  spec.summary = "Counts the words of a text"
  spec.authors = ["Bessemer maintainers"]
  spec.files = ["lib/word_count.rb"]
end
