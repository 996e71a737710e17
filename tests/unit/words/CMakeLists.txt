blixard_test(words_test LINK blixard_words)
