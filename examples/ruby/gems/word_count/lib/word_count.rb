module WordCount
  def self.of(text)
    text.downcase.scan(/\w+/).tally
  end
end
