# What every part may use: units, addresses, the nearest spelling, the node's configuration.
blixard_library(base
  SOURCES
    backup_target.cpp
    capabilities.cpp
    config.cpp
    descriptors.cpp
    device_address.cpp
    endpoint.cpp
    entropy.cpp
    fault.cpp
    flags.cpp
    hidden_line.cpp
    home.cpp
    ipv4.cpp
    ipv6.cpp
    named_file.cpp
    names.cpp
    nesting.cpp
    process.cpp
    published.cpp
    service_manager.cpp
    settings.cpp
    settings_file.cpp
    sha256.cpp
    settings_page.cpp
    steady_page.cpp
    stop_signals.cpp
    suggest.cpp
    system.cpp
    units.cpp
    utf8.cpp
  TOGETHER
    "capabilities.cpp config.cpp descriptors.cpp endpoint.cpp entropy.cpp flags.cpp home.cpp
     ipv4.cpp named_file.cpp names.cpp nesting.cpp process.cpp published.cpp service_manager.cpp sha256.cpp steady_page.cpp
     stop_signals.cpp suggest.cpp system.cpp units.cpp utf8.cpp"
  LINK
    blixard_messages OpenSSL::Crypto)
# The Debian package holds toml++ compiled.
target_compile_definitions(blixard_base PRIVATE TOML_HEADER_ONLY=0 TOML_SHARED_LIB=1)
target_link_libraries(blixard_base PRIVATE tomlplusplus)

# Time zones, which g++ 12 does not have. Apart, so that only those who need them load the library.
find_package(date REQUIRED)
blixard_library(calendar SOURCES calendar.cpp)
target_link_libraries(blixard_calendar PRIVATE date::date-tz)
