// Generates the OpenAPI 3.0 description of the API from its routes.
#pragma once

#include <string>
#include <string_view>

namespace blixard::api {

/// Returns the JSON document, without a trailing newline. `version` is the program's version.
[[nodiscard]] std::string openapi_text(std::string_view version);

}  // namespace blixard::api
