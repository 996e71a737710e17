// What came of a command, as an answer of HTTP: the JSON of `ctl -o json`, and a status. Pure.
#pragma once

#include <string>
#include <vector>

#include "messages/errc.hpp"
#include "messages/http.hpp"
#include "runtime/api/routes.hpp"
#include "runtime/cli/core/format.hpp"

namespace blixard::api {

[[nodiscard]] int status_of(errc code) noexcept;

/// With the headers that all answers of the API have.
[[nodiscard]] http_answer json_answer(int status, std::string body);
/// `status`: 0 for that of the code.
[[nodiscard]] http_answer failure(const error& e, int status = 0);
/// A field that no item of the result has is refused, unless the command has changed something.
[[nodiscard]] http_answer answer_to(const route& r, const order& o, const cli::command_result& end);

/// One line of JSON, for streams.
[[nodiscard]] std::string failure_json(const error& e);

}  // namespace blixard::api
