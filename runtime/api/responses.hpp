// Converts a command's result to an HTTP response: the JSON of `ctl -o json`, and a status code.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "messages/errc.hpp"
#include "messages/http.hpp"
#include "runtime/api/routes.hpp"
#include "runtime/api/transport/exchange.hpp"
#include "runtime/cli/core/format.hpp"

namespace blixard::api {

[[nodiscard]] int status_of(errc code) noexcept;

/// Returns a JSON response with the headers common to all API responses.
[[nodiscard]] http_answer json_answer(int status, std::string body);
/// If `status` is 0, it is derived from the error code.
[[nodiscard]] http_answer failure(const error& e, int status = 0);
/// Returns the response for a command's result. For a read, naming an unknown key in `fields` is an
/// error; for a change, which has already happened, it is ignored.
[[nodiscard]] std::unique_ptr<long_response> response_to(const route& r, const parsed_request& o,
                                                         const cli::command_result& end);
/// Produces all pieces at once, for a response that is short or has to be stored.
[[nodiscard]] http_answer whole_of(long_response& response);

/// Returns an error as one line of JSON, for streams.
[[nodiscard]] std::string failure_json(const error& e);

}  // namespace blixard::api
