# Time zones, which g++ 12 does not have. Apart, so that only those who need them load the library.
find_package(date REQUIRED)
blixard_library(calendar SOURCES calendar.cpp)
target_link_libraries(blixard_calendar PRIVATE date::date-tz)

# What every part may use: units, addresses, the nearest spelling, the node's configuration.
blixard_library(base HOT fault.cpp status_page.cpp LINK blixard_messages OpenSSL::Crypto)
# The Debian package holds toml++ compiled.
target_compile_definitions(blixard_base PRIVATE TOML_HEADER_ONLY=0 TOML_SHARED_LIB=1)
target_link_libraries(blixard_base PRIVATE tomlplusplus)
