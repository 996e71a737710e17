// HTTP and SMTP requests to services outside the cluster, through libcurl.
//
// libcurl is loaded at its first use. It brings some thirty libraries, which every `blixard`
// command and every VM's guard would otherwise load as well.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <tl/expected.hpp>
#include <utility>
#include <vector>

#include "messages/errc.hpp"

namespace blixard {

/// When smtp:// uses STARTTLS. A user or a CA always means `required`.
enum class mail_tls : std::uint8_t { if_offered, required, unverified, off };

struct curl_request {
  std::string url;  // http, https, smtp or smtps; redirects are not followed
  std::vector<std::string> headers = {};
  std::optional<std::string> body = {};  // POSTed, or the mail; without it, HTTP uses GET
  std::string user = {};
  std::string password = {};  // over SMTP, it is only sent with TLS
  std::string ca = {};        // PEM; replaces the host's trusted CAs
  std::string mail_from = {};
  std::vector<std::string> mail_to = {};
  mail_tls tls = mail_tls::if_offered;
  std::uint32_t timeout_ms = 20'000;
};

struct curl_response {
  static constexpr std::size_t body_max_bytes = std::size_t{1} << 20U;
  long status = 0;
  std::string body;  // for mail, the server's refusals
  /// For mail: the recipients that the server refused, with the status. The others got the mail if
  /// `status` is 250.
  std::vector<std::pair<std::string, long>> refused = {};
};

/// Blocks until the server has answered, with whatever status, or `stop` is set. The error is
/// a sentence that may name the host, but not the path or a password.
/// Errors: unauthenticated, if the server's certificate is not trusted; otherwise unavailable.
[[nodiscard]] tl::expected<curl_response, error> perform(const curl_request& request,
                                                         const std::atomic<bool>& stop);

}  // namespace blixard
