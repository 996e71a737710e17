blixard_test(images_stock_test SOURCES boot_watch_test.cpp fetch_test.cpp stock_test.cpp tasks_test.cpp whole_test.cpp ../client/fake_node.cpp
  LINK blixard_images blixard_client blixard_repl)
blixard_test(images_memory_test SOURCES memory_test.cpp LINK blixard_images blixard_client blixard_repl)
