#include "runtime/cli/core/build_helpers.hpp"

#include <google/protobuf/message_lite.h>

#include "messages/limits.hpp"
#include "messages/proto.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"

namespace blixard::cli::build {
namespace {

/// Encodes a request. This happens only once: the same bytes are forwarded from here on.
slice encode(const google::protobuf::MessageLite& message) {
  const auto size = message.ByteSizeLong();
  auto bytes = buffer::make(size);
  message.SerializeWithCachedSizesToArray(reinterpret_cast<std::uint8_t*>(bytes->data()));
  const auto* data = bytes->data();
  return {std::move(bytes), data, size};
}

checked check_name(std::string_view what, std::string_view name) {
  if (is_dns_label(name)) return {};
  return tl::unexpected(make_error(errc::invalid_argument,
                                   std::string(what) + ": " + quoted(name) + " is not a valid name",
                                   label_hint(name), {.names = {std::string{name}}}));
}

/// Parses "K=V", "K", "!K" or "K!=V".
checked add_constraint(std::string_view flag, std::string_view text, constraints& to) {
  auto& c = *to.Add();
  const auto original_text = text;
  if (text.starts_with('!')) {
    c.set_negate(true);
    text.remove_prefix(1);
  }
  const auto equals = text.find('=');
  auto key = text.substr(0, equals);
  if (equals != std::string_view::npos && key.ends_with('!')) {
    c.set_negate(!c.negate());
    key.remove_suffix(1);
  }
  if (key.empty())
    return refuse_value(flag, quoted(original_text) + " has no label key",
                        "write K=V, K, !K or K!=V");
  c.set_key(std::string(key));
  if (equals == std::string_view::npos)
    c.set_exists(true);
  else
    c.set_value(std::string(text.substr(equals + 1)));
  return {};
}

}  // namespace

tl::unexpected<error> refuse(std::string message, std::string_view hint, errc code) {
  return tl::unexpected(make_error(code, std::move(message), std::string(hint)));
}

request make_request(frame_kind kind, const google::protobuf::MessageLite& body,
                     const request_context& c) {
  return {.kind = kind, .body = encode(body), .target = {}, .timeout_ms = c.timeout_ms};
}

request propose(frame_kind kind, pb::Command& command, const request_context& c) {
  command.set_client(c.client);
  command.set_seq(c.seq);
  command.set_time_ms(c.now_ms);
  return make_request(kind, command, c);
}

bool appends_to_log(const request& r) noexcept {
  return r.kind == frame_kind::command || r.kind == frame_kind::planned;
}

bool can_be_tried(const request& r) {
  pb::AdminRequest admin;
  return appends_to_log(r) ||
         (r.kind == frame_kind::admin && parse(admin, r.body) && admin.has_remove());
}

// Protobuf merges messages that are concatenated.
request dry_run_of(const request& command) {
  pb::Query q;
  q.set_trial(std::string(command.body.text()));
  if (pb::AdminRequest admin; command.kind == frame_kind::admin && parse(admin, command.body)) {
    pb::Command retirement;  // its dry run says what only that node has
    retirement.set_node_retire(admin.remove());
    q.set_trial(retirement.SerializeAsString());
  }
  return make_request(frame_kind::query, q, {.timeout_ms = command.timeout_ms});
}

request with_conditions(request r, const command_conditions& conditions, std::int64_t now_ms) {
  pb::Command more;
  more.set_time_ms(now_ms);
  more.set_stack(conditions.stack);
  if (conditions.revision) more.set_if_revision(*conditions.revision);
  if (appends_to_log(r) && more.ByteSizeLong() != 0)
    r.body = slice::copy_of(std::string{r.body.text()} + more.SerializeAsString());
  return r;
}

std::string quoted(std::string_view text) { return "\"" + excerpt(text) + "\""; }

std::string tenant_of(const invocation& i) {
  return i.value("--tenant").value_or(std::string{default_tenant});
}

checked check_vm(const invocation& i) {
  if (auto ok = check_name("vm", i.arg(0)); !ok) return ok;
  return check_name("--tenant", tenant_of(i));
}

tl::expected<std::uint64_t, error> node_number(std::string_view text) {
  const auto n = parse_unsigned(text);
  if (!n || *n == 0)
    return refuse(quoted(text) + " is not a valid node", "node IDs start at 1; see `node list`");
  return *n;
}

tl::unexpected<error> refuse_flag(std::string_view flag, const std::string& rest,
                                  std::string_view hint) {
  return tl::unexpected(make_error(errc::invalid_argument, std::string{flag} + " " + rest,
                                   std::string{hint}, {.flag = std::string{flag}}));
}

tl::unexpected<error> refuse_value(std::string_view flag, const std::string& why,
                                   std::string_view hint) {
  return at_flag(flag, refuse(why, hint).value());
}

tl::unexpected<error> at_flag(std::string_view flag, error e) {
  e.details.flag = flag;
  e.message = std::string(flag) + ": " + e.message;
  return tl::unexpected(std::move(e));
}

tl::expected<std::uint64_t, error> number_flag(const invocation& i, std::string_view flag, bounds b,
                                               std::uint64_t absent) {
  const auto text = i.value(flag);
  if (!text) return absent;
  const auto n = parse_unsigned(*text, b.max);
  if (!n) return at_flag(flag, n.error());
  if (*n < b.min) return refuse_flag(flag, "must be at least " + std::to_string(b.min));
  return *n;
}

tl::expected<std::uint64_t, error> size_flag(const invocation& i, std::string_view flag) {
  const auto text = i.value(flag);
  if (!text) return 0;
  const auto n = parse_memory_or_disk_size(*text);
  if (!n) return at_flag(flag, n.error());
  if (*n == 0) return refuse_flag(flag, "must be more than 0");
  return *n;
}

checked add_constraints(const invocation& i, std::string_view flag, constraints& to) {
  for (const auto& text : i.values(flag))
    if (auto ok = add_constraint(flag, text, to); !ok) return ok;
  return {};
}

request read_request(pb::Query& query, const invocation& i, const request_context& c) {
  const bool stale = i.has("--stale");
  query.set_stale(stale);
  return make_request(stale ? frame_kind::local : frame_kind::query, query, c);
}

tl::expected<std::uint32_t, error> seconds_flag(const invocation& i, std::string_view flag,
                                                std::uint32_t max_seconds) {
  const auto text = i.value(flag);
  if (!text) return 0;
  const auto ms = parse_duration_ms(*text);
  if (!ms) return at_flag(flag, ms.error());
  if (*ms < 1000 || *ms / 1000 > max_seconds)
    return refuse_flag(
        flag, "must be from 1s to " + format_duration_ms(std::uint64_t{max_seconds} * 1000));
  return static_cast<std::uint32_t>(*ms / 1000);
}

tl::expected<std::uint32_t, error> limit_flag(const invocation& i) {
  return number_flag(i, "--limit", {1, limits::list_max_items}, 0).map([](std::uint64_t n) {
    return static_cast<std::uint32_t>(n);
  });
}

std::vector<std::string> comma_parts(std::string_view text) {
  std::vector<std::string> out(1);
  for (const char c : text)
    if (c == ',')
      out.emplace_back();
    else
      out.back() += c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c;
  for (auto& part : out) {
    const auto is_digit = [](char c) { return c >= '0' && c <= '9'; };
    part.erase(part.find_last_not_of(' ') + 1);
    part.erase(0, part.find_first_not_of(' '));
    // A space between two digits would change the number if it were removed.
    for (std::size_t at = 1; at + 1 < part.size();)
      if (part[at] == ' ' &&
          (!is_digit(part[at - 1]) || part[at + 1] == ' ' || !is_digit(part[at + 1])))
        part.erase(at, 1);
      else
        ++at;
  }
  return out;
}

}  // namespace blixard::cli::build
