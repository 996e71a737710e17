#include "runtime/notifications/message.hpp"

#include <openssl/hmac.h>

#include <algorithm>
#include <array>
#include <cstdio>
#include <ctime>
#include <nlohmann/json.hpp>
#include <string>

#include "messages/domain/alerts.hpp"
#include "runtime/base/text/base64.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/base/text/url.hpp"

namespace blixard::notifications {
namespace {

using json = nlohmann::ordered_json;

constexpr std::size_t title_max_columns = 100;
/// Discord takes 2,000 characters, and ntfy turns more than 4,096 bytes into an attachment.
constexpr std::size_t chat_max_bytes = 1700;

std::string cluster_text(cluster_id cluster) {
  std::array<char, 17> text{};
  std::snprintf(text.data(), text.size(), "%016llx",
                static_cast<unsigned long long>(cluster.value()));
  return text.data();
}

std::string json_text(const json& value) {
  return value.dump(-1, ' ', false, json::error_handler_t::replace);
}

std::string line_of(const pb::Alert& alert) {
  return std::string{alert.resolved() ? "resolved" : severity_name(alert.severity())} + ": " +
         printable(alert.text());
}

/// The alerts are sorted, so the first one is the most important.
std::string title_of(const pb::Notification& message) {
  if (message.alerts().empty()) return "this is a test message";
  const auto more = static_cast<std::uint32_t>(message.alerts_size()) - 1 + message.omitted();
  const auto whole = line_of(message.alerts(0));
  auto title = first_columns(whole, title_max_columns);
  if (title != whole) title = title.substr(0, title.rfind(' ')) + " ...";
  return title + (more == 0 ? "" : " (and " + std::to_string(more) + " more)");
}

std::string lines_of(const pb::Notification& message, std::size_t max_bytes,
                     bool with_fixes = false) {
  if (message.alerts().empty()) return title_of(message) + "\n";
  std::string out;
  auto omitted = message.omitted();
  for (const auto& alert : message.alerts())
    if (const auto line = line_of(alert) + (with_fixes && !alert.resolved() && !alert.fix().empty()
                                                ? "\n  fix: " + printable(alert.fix())
                                                : "");
        omitted == message.omitted() && out.size() + line.size() < max_bytes)
      out += line + "\n";
    else
      ++omitted;
  return omitted == 0 ? out : out + "and " + std::to_string(omitted) + " more\n";
}

/// Returns the severity of the worst open problem.
pb::Severity severity_of(const pb::Notification& message) {
  auto out = pb::SEVERITY_INFO;
  for (const auto& alert : message.alerts())
    if (!alert.resolved()) out = std::max(out, alert.severity());
  return out;
}

/// Encodes text for a header (RFC 2047), unless it is plain ASCII that no reader would decode.
std::string header_text(const std::string& text, std::string_view separator) {
  constexpr std::size_t columns_per_word = 11;  // at 4 bytes each, a word stays below 76 characters
  const bool is_plain = std::ranges::all_of(text, [](char c) { return c >= ' ' && c <= '~'; });
  if (is_plain && text.find("=?") == std::string::npos) return text;
  std::string out;
  for (auto rest = text; !rest.empty();) {
    const auto word = first_columns(rest, columns_per_word);
    rest.erase(0, word.size());
    out += std::string{out.empty() ? "" : separator} + "=?UTF-8?B?" + base64_encode(word) + "?=";
  }
  return out;
}

/// Signs as the Standard Webhooks specification does, whose libraries give keys a prefix.
std::string signature_of(const std::string& secret, const std::string& content) {
  constexpr std::string_view prefix = "whsec_";
  const auto key = secret.starts_with(prefix)
                       ? base64_decode(secret.substr(prefix.size())).value_or(secret)
                       : secret;
  std::array<unsigned char, EVP_MAX_MD_SIZE> digest{};
  unsigned size = 0;
  HMAC(EVP_sha256(), key.data(), static_cast<int>(key.size()),
       reinterpret_cast<const unsigned char*>(content.data()), content.size(), digest.data(),
       &size);
  return "v1," + base64_encode({reinterpret_cast<const char*>(digest.data()), size});
}

std::string json_body(const pb::Notification& message, const std::string& id, cluster_id cluster) {
  json alerts = json::array();
  for (const auto& a : message.alerts())
    alerts.push_back({{"key", a.key()},
                      {"kind", a.kind()},
                      {"severity", severity_name(a.severity())},
                      {"resolved", a.resolved()},
                      {"tenant", a.tenant()},
                      {"name", a.name()},
                      {"node", a.node()},
                      {"since_ms", a.since_ms()},
                      {"text", a.text()},
                      {"fix", a.fix()}});
  return json_text({{"id", id},
                    {"cluster", cluster_text(cluster)},
                    {"time_ms", message.time_ms()},
                    {"test", message.is_test()},
                    {"severity", severity_name(severity_of(message))},
                    {"title", title_of(message)},
                    {"alerts", std::move(alerts)},
                    {"omitted", message.omitted()}});
}

/// In a code block, chats ignore markup and mentions. Slack reads links even there.
std::string chat_body(const pb::Notification& message, const std::string& id) {
  std::string text;
  for (const char c : lines_of(message, chat_max_bytes))
    text += c == '&'   ? "&amp;"
            : c == '<' ? "&lt;"
            : c == '>' ? "&gt;"
            : c == '`' ? "'"
                       : std::string{c};
  return json_text({{"text", "Blixard (" + id + ")\n```\n" + text + "```"},
                    {"unfurl_links", false},
                    {"allowed_mentions", {{"parse", json::array()}}}});
}

std::string mail_date(std::int64_t unix_ms) {
  const std::time_t seconds = unix_ms / 1000;
  std::tm parts{};
  ::gmtime_r(&seconds, &parts);
  std::array<char, 64> text{};
  return {text.data(),
          std::strftime(text.data(), text.size(), "%a, %d %b %Y %H:%M:%S +0000", &parts)};
}

std::string mail_body(const pb::Notifier& target, const pb::Notification& message,
                      const std::string& id) {
  constexpr std::size_t line_bytes = 76;
  std::string out =
      "Date: " + mail_date(message.time_ms()) + "\r\nFrom: Blixard <" + target.from() + ">\r\nTo: ";
  for (int i = 0; i < target.to_size(); ++i) out += (i == 0 ? "" : ",\r\n ") + target.to(i);
  out += "\r\nSubject: " + header_text("[Blixard] " + title_of(message), "\r\n ") +
         "\r\nMessage-ID: <" + id + "." + target.name() +
         "@blixard.invalid>\r\nAuto-Submitted: auto-generated\r\nMIME-Version: 1.0\r\n"
         "Content-Type: text/plain; charset=UTF-8\r\nContent-Transfer-Encoding: base64\r\n\r\n";
  std::string text;
  for (const char c : lines_of(message, SIZE_MAX, true) + "\nMessage " + id + ", " +
                          format_utc(message.time_ms()) + "\n")
    text += c == '\n' ? "\r\n" : std::string{c};
  const auto encoded = base64_encode(text);
  for (std::size_t at = 0; at < encoded.size(); at += line_bytes)
    out += encoded.substr(at, line_bytes) + "\r\n";
  return out;
}

}  // namespace

curl_request request_for(const pb::Notifier& target, const pb::Notification& message,
                         cluster_id cluster, std::int64_t now_ms) {
  curl_request out{.url = target.url(), .ca = target.ca()};
  const auto id = cluster_text(cluster) + "-" + message.id();
  if (target.type() == pb::Notifier::HEARTBEAT) return out;
  if (target.type() == pb::Notifier::SMTP) {
    out.user = target.user();
    out.password = target.secret();
    out.tls = static_cast<mail_tls>(target.tls());
    // A mail server on the same host has a certificate for the host's name, if any.
    if (const auto url = split_url(target.url());
        out.tls == mail_tls::if_offered && url && url->is_loopback())
      out.tls = mail_tls::unverified;
    out.mail_from = target.from();
    out.mail_to.assign(target.to().begin(), target.to().end());
    out.body = mail_body(target, message, id);
    return out;
  }
  out.headers = {"webhook-id: " + id, "Expect:"};
  if (target.format() == pb::Notifier::NTFY) {
    constexpr std::array priorities{"default", "high", "urgent"};
    out.body = lines_of(message, chat_max_bytes);
    out.headers.insert(
        out.headers.end(),
        {"Content-Type: text/plain; charset=utf-8",
         "Title: " + header_text("Blixard: " + title_of(message), " "),
         std::string{"Priority: "} +
             priorities.at(std::min<std::size_t>(severity_of(message), priorities.size() - 1))});
    if (!target.secret().empty()) out.headers.push_back("Authorization: Bearer " + target.secret());
    return out;
  }
  out.body = target.format() == pb::Notifier::SLACK ? chat_body(message, id)
                                                    : json_body(message, id, cluster);
  const auto timestamp = std::to_string(now_ms / 1000);
  out.headers.insert(out.headers.end(),
                     {"Content-Type: application/json", "webhook-timestamp: " + timestamp});
  if (!target.secret().empty())
    out.headers.push_back("webhook-signature: " +
                          signature_of(target.secret(), id + "." + timestamp + "." + *out.body));
  return out;
}

}  // namespace blixard::notifications
