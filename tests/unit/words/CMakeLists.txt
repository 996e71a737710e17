blixard_test(words_test SOURCES events_test.cpp reasons_test.cpp shown_test.cpp LINK blixard_words)
