# Time zone support. It is a separate target so that only the programs that need it load the date library.
find_package(date REQUIRED)
blixard_library(calendar SOURCES calendar.cpp)
target_link_libraries(blixard_calendar PRIVATE date::date-tz)

# Utilities for all other libraries: units, addresses, spelling suggestions and the node's configuration.
blixard_library(base HOT fault.cpp status_page.cpp LINK blixard_messages OpenSSL::Crypto)
# Debian ships toml++ as a compiled shared library.
target_compile_definitions(blixard_base PRIVATE TOML_HEADER_ONLY=0 TOML_SHARED_LIB=1)
target_link_libraries(blixard_base PRIVATE tomlplusplus date::date)
# libcurl is loaded at run time (os/curl.hpp), so the build needs only its headers.
pkg_check_modules(CURL REQUIRED libcurl)
target_include_directories(blixard_base SYSTEM PRIVATE ${CURL_INCLUDE_DIRS})
