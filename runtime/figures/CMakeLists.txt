blixard_library(figures SOURCES exposition.cpp history.cpp kernel.cpp meter.cpp recorder.cpp
  TOGETHER "exposition.cpp history.cpp kernel.cpp meter.cpp recorder.cpp"
  LINK blixard_base blixard_messages blixard_proto)
