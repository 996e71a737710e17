#include "runtime/notifications/delivery.hpp"

#include <algorithm>
#include <array>
#include <cstddef>
#include <utility>

#include "runtime/base/text/base64.hpp"
#include "runtime/base/text/text_table.hpp"

namespace blixard::notifications {
namespace {

constexpr std::size_t answer_max_columns = 200;
/// Shorter parts of a URL are words such as "hooks", and not secrets.
constexpr std::size_t secret_min_bytes = 8;

/// A server may quote the request in its answer.
std::vector<std::string> secrets_in(const curl_request& request) {
  std::vector<std::string> out{request.password, base64_encode(request.password),
                               base64_encode('\0' + request.user + '\0' + request.password)};
  for (const auto& header : request.headers)
    if (header.starts_with("Authorization:")) out.push_back(header.substr(header.rfind(' ') + 1));
  const auto path = request.url.find('/', request.url.find("//") + 2);
  if (path != std::string::npos && path + 1 < request.url.size())
    out.push_back(request.url.substr(path));
  for (auto at = path; at != std::string::npos;) {
    const auto end = request.url.find_first_of("/?&=", at + 1);
    if (auto part = request.url.substr(at + 1, end - at - 1); part.size() >= secret_min_bytes)
      out.push_back(std::move(part));
    at = end;
  }
  std::erase(out, "");
  return out;
}

/// Returns the answer as one short line, without markup and secrets.
std::string plain_answer(std::string text, const curl_request& request) {
  for (const auto& secret : secrets_in(request))
    for (auto at = text.find(secret); at != std::string::npos; at = text.find(secret, at + 3))
      text.replace(at, secret.size(), "***");
  const bool is_markup = text.starts_with('<');
  std::string out;
  bool is_in_tag = false;
  for (const char c : text) {
    is_in_tag = is_in_tag || (is_markup && c == '<');
    if (!is_in_tag && static_cast<unsigned char>(c) > ' ')
      out += c;
    else if (!out.empty() && out.back() != ' ')
      out += ' ';
    is_in_tag = is_in_tag && c != '>';
  }
  if (out.ends_with(' ')) out.pop_back();
  return first_columns(printable(out), answer_max_columns);
}

/// These say that the target takes no message now, and not that it refuses this one.
constexpr std::array<long, 5> statuses_of_target{401, 404, 407, 408, 429};

}  // namespace

delivery delivery_of(const curl_request& request,
                     const tl::expected<curl_response, error>& response) {
  if (!response)
    return {.failure = response.error().message,
            .fault = response.error().code == errc::unauthenticated
                         ? pb::DELIVERY_FAULT_CERTIFICATE
                         : pb::DELIVERY_FAULT_UNREACHABLE};
  const auto status = response->status;
  const bool is_accepted = status / 100 == 2;
  if (is_accepted && response->refused.empty()) return {};
  const auto answer = plain_answer(response->body, request);
  if (request.mail_to.empty())
    return {.failure = "the server answered with status " + std::to_string(status) +
                       (answer.empty() ? "" : ": " + answer),
            .fault = pb::DELIVERY_FAULT_ANSWER,
            .is_refused = status / 100 == 4 && std::ranges::count(statuses_of_target, status) == 0};
  delivery out{.failure = "the server answered: " + answer,
               .fault = pb::DELIVERY_FAULT_ANSWER,
               .is_refused = is_accepted || status / 100 == 5};
  for (const auto& [recipient, refusal] : response->refused)
    if (is_accepted && refusal / 100 == 4) out.remaining.push_back(recipient);
  out.is_delivered = is_accepted && out.remaining.empty();
  return out;
}

}  // namespace blixard::notifications
