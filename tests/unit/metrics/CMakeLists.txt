blixard_test(metrics_test SOURCES catalogue_test.cpp instruments_test.cpp registry_test.cpp
  LINK blixard_metrics blixard_net blixard_proto)
blixard_test(metrics_http_test SOURCES exposer_test.cpp LINK blixard_metrics)
