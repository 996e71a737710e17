// The description of the API in OpenAPI 3.0, made of its routes. Pure.
#pragma once

#include <string>
#include <string_view>

namespace blixard::api {

/// JSON, without a line end behind it. `version`: of the program.
[[nodiscard]] std::string openapi_text(std::string_view version);

}  // namespace blixard::api
