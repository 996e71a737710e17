#include "runtime/api/service.hpp"

#include <initializer_list>
#include <utility>

#include "messages/schema/cluster.pb.h"
#include "runtime/api/call.hpp"
#include "runtime/api/caller.hpp"
#include "runtime/api/console_socket.hpp"
#include "runtime/api/event_stream.hpp"
#include "runtime/api/login.hpp"
#include "runtime/api/openapi.hpp"
#include "runtime/api/responses.hpp"
#include "runtime/api/screen_socket.hpp"
#include "runtime/api/sign_in.hpp"
#include "runtime/api/transport/websocket.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/sha256.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/vm/screen.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/node_job.hpp"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::api {
namespace {

constexpr std::size_t key_max_bytes = 255;
constexpr std::size_t imports_max = 16;  // each may hold 16 MiB of headers

tl::unexpected<http_answer> refused(const error& why, int status = 0) {
  return tl::unexpected(failure(why, status));
}

tl::unexpected<http_answer> invalid_request(int status, std::string message, std::string hint,
                                            std::string_view header = {}) {
  auto out =
      failure(make_error(errc::invalid_argument, std::move(message), std::move(hint)), status);
  out.headers += header;
  return tl::unexpected(std::move(out));
}

tl::unexpected<http_answer> without_credentials(const http_request& request, const error& why) {
  auto out = failure(why);
  if (has_foreign_cookie(request)) out.headers += expired_cookie();
  return tl::unexpected(std::move(out));
}

/// Checks the method and content type. This prevents CSRF: GET changes nothing, and a form on
/// another site cannot send JSON.
tl::expected<void, http_answer> check_method_and_type(const http_request& request, bool reads,
                                                      bool streams) {
  if (reads) {
    if (request.method != "GET" && (streams || request.method != "HEAD"))
      return invalid_request(405, "this path is read-only",
                             "use GET, and put the parameters in the query string",
                             streams ? "Allow: GET\r\n" : "Allow: GET, HEAD\r\n");
    if (request.has_body())
      return invalid_request(400, "a GET request must not have a body",
                             "put the parameters in the query string");
    return {};
  }
  if (request.method != "POST")
    return invalid_request(405, "this path requires POST", "send the parameters as a JSON object",
                           "Allow: POST\r\n");
  const auto type = http_list(request.header("content-type").value_or(""), ';');
  if (type.empty() || !equal_ignoring_case(type.front(), "application/json"))
    return invalid_request(415, "the body must be JSON", "send Content-Type: application/json");
  if (!request.query.empty())
    return invalid_request(400, "a POST request must not have a query string",
                           "put the parameters in the JSON object");
  return {};
}

/// Makes the command depend on the revision in If-Match. A proxy that compresses may have made the
/// tag weak. `*` only requires that the object exists, as every change does.
tl::expected<void, http_answer> read_if_match(const http_request& request, const route& r,
                                              cli::invocation& command) {
  auto tag = request.header("if-match").value_or("*");
  if (tag == "*" || r.reads) return {};
  if (!r.is_single_log_entry || cli::is_vm_batch(command))
    return invalid_request(400, "If-Match works only for a change of one object", "omit it");
  if (tag.starts_with("W/")) tag.remove_prefix(2);
  if (tag.size() > 2 && tag.starts_with('"') && tag.ends_with('"'))
    tag = tag.substr(1, tag.size() - 2);
  const auto revision = parse_unsigned(tag);
  if (!revision)
    return refused(make_error(errc::conflict, "If-Match is not a revision of this object",
                              "send the ETag of its `show`, such as \"42\""),
                   412);
  command.conditions.revision = *revision;
  return {};
}

std::string hash_of_parts(std::initializer_list<std::string_view> parts) {
  sha256 hash;
  for (const auto part : parts) {
    hash.add(std::to_string(part.size()) + ":");
    hash.add(part);
  }
  return hex_encode(hash.end().substr(0, 16));
}

/// Returns a hash that is the same for all spellings of one command.
std::string hash_of_command(const cli::invocation& command) {
  auto out = hash_of_parts({command.spec->name()});
  for (const auto& arg : command.args) out = hash_of_parts({out, arg});
  for (const auto& [flag, values] : command.flags)
    for (const auto& value : values)
      if (flag != "--timeout" && flag != cli::has_time_limit && flag != "--wait")
        out = hash_of_parts({out, flag, value});
  for (const auto& [name, text] : command.texts) out = hash_of_parts({out, name, text});
  return out;
}

/// Returns the session name for an idempotency key. It includes the caller, so different callers'
/// keys never collide.
std::string session_of(const std::optional<net::proof>& credentials, std::string_view key) {
  std::string owner = credentials ? credentials->token : "";
  if (owner.empty() && credentials && credentials->holder)
    owner = net::to_string(*credentials->holder);
  return "http-" + hash_of_parts({owner, key});
}

/// Returns true if the request was refused before it had any effect, for a reason that may be
/// temporary.
bool is_retryable_refusal(const cli::command_result& r) {
  const int status = status_of(r.failure.code);
  return !r.each && (status == 401 || status == 429 || status == 503);
}

}  // namespace

service::service(page_files files, std::string version, std::function<node_id()> leader)
    : files_(std::move(files)), version_(std::move(version)), leader_(std::move(leader)) {}

tl::expected<service::admitted, http_answer> service::admit(
    const http_request& request, const std::optional<net::proof>& connection_credentials) const {
  if (const auto why = connection_credentials ? std::nullopt : check_host_header(request))
    return refused(*why, 421);
  if (!request.path.starts_with("/v1/")) {
    const auto ok = check_method_and_type(request, true, false);
    return tl::unexpected(ok ? files_.answer(request) : ok.error());
  }
  if (const auto why = check_origin(request, connection_credentials.has_value()))
    return refused(*why);
  admitted out{.credentials = connection_credentials};
  if (request.path == "/v1/login") out.type = admitted::kind::login;
  if (request.path == "/v1/logout") out.type = admitted::kind::logout;
  if (request.path == "/v1/sign-in") out.type = admitted::kind::sign_in;
  const bool is_login_or_logout = out.type != admitted::kind::command;
  if (request.path == "/v1/openapi.json") out.type = admitted::kind::description;
  if (connection_credentials && !is_login_or_logout) {
    auto credentials = request_credentials(request, *connection_credentials);
    if (!credentials) return without_credentials(request, credentials.error());
    out.credentials = std::move(*credentials);
  }
  const auto matched_route =
      find_route(out.type == admitted::kind::command ? request.path : "/v1/whoami", request.method);
  if (!matched_route) return refused(matched_route.error());
  out.matched_route = *matched_route;
  if (out.uploads()) {
    if (request.method != "PUT")
      return invalid_request(405, "this path requires PUT", "upload the file with curl -T FILE",
                             "Allow: PUT\r\n");
    const bool may_be_empty =
        out.matched_route->spec->group == "vm" && request.header("content-length");
    if (request.body_bytes != 0 || (may_be_empty && !request.is_chunked)) return out;
    return invalid_request(411,
                           "an upload requires the file as the body, and a Content-Length header",
                           "curl -T FILE sends both");
  }
  if (auto ok = check_method_and_type(request, out.matched_route->reads && !is_login_or_logout,
                                      out.streams());
      !ok)
    return tl::unexpected(std::move(ok.error()));
  return out;
}

void service::authenticate(client::port& node, verdict_fn done) {
  pb::Query q;
  q.mutable_whoami();
  q.set_stale(true);  // works even without a quorum
  node.submit(cli::build::make_request(frame_kind::local, q, {}),
              [then = std::move(done)](const client::reply& answer) {
                const auto who = cli::result_of(answer);
                if (who.ok() || cli::is_from_a_witness(who)) return then({});
                then(refused(who.failure));
              });
}

service::exchange_or_response service::begin(const http_request& request, admitted a,
                                             std::string_view body, const port_fn& node,
                                             client_end& client) {
  if (a.type == admitted::kind::command)
    return begin_command(request, a, body, node(a.credentials), client);
  if (a.type == admitted::kind::logout) {
    const auto session = browser_session::of(request);
    if (!a.credentials || !session.is_complete()) return tl::unexpected(signed_out_response());
    return make_logout(node(session.added_to(*a.credentials)), client);
  }
  if (a.type == admitted::kind::sign_in) {
    if (!a.credentials) return refused(make_error(errc::not_found, "single sign-on needs TLS"));
    return make_sign_in(request, body, *a.credentials, node, client)
        .map_error([](const error& why) { return failure(why); });
  }
  if (a.type == admitted::kind::login && a.credentials) {
    const auto token = token_in_body(body).and_then(parse_token);
    if (!token) return refused(token.error());
    a.credentials->token = net::hash_of_secret(token->secret);
    return make_login(*a.matched_route, browser_session::of(request).cookie, node(a.credentials),
                      client);
  }
  // The authenticator checks the token. A stale `whoami` query works even without a quorum.
  call_plan plan{.matched_route = a.matched_route,
                 .parsed = parse_query_request(*a.matched_route, "stale").value()};
  if (a.type == admitted::kind::description) {
    if (!a.credentials) return tl::unexpected(json_answer(200, description()));
    plan.on_end = [this](const cli::command_result& who, http_answer& answer) {
      if (who.ok()) answer = json_answer(200, description());
    };
  }
  return make_call(std::move(plan), node(a.credentials), client);
}

service::exchange_or_response service::begin_command(const http_request& request, const admitted& a,
                                                     std::string_view body, client::port& node,
                                                     client_end& client) {
  const auto& matched_route = *a.matched_route;
  auto parsed = matched_route.reads || a.uploads()
                    ? parse_query_request(matched_route, request.query)
                    : parse_body_request(matched_route, body);
  if (!parsed) return refused(parsed.error());
  if (auto ok = read_if_match(request, matched_route, parsed->command); !ok)
    return tl::unexpected(std::move(ok.error()));
  if (auto accepted =
          cli::is_vm_screen(*matched_route.spec) ? websocket::accept(request) : std::nullopt) {
    auto vm = cli::screen_call_of(parsed->command);
    if (!vm) return refused(vm.error());
    return make_screen_socket(std::move(*vm), std::move(*accepted), node, client);
  }
  if (a.streams() && !matched_route.has_file())
    return begin_stream(request, matched_route, std::move(*parsed), node, client);
  call_plan plan{.matched_route = &matched_route,
                 .parsed = std::move(*parsed),
                 .body = {request.body_bytes, request.lists("expect", "100-continue")}};
  if (matched_route.path == import_path) {
    if (imports_ == imports_max)
      return refused(make_error(errc::overloaded, "this node is receiving too many imports",
                                "try again, or use another node"));
    ++imports_;
    plan.on_end = [this](const cli::command_result&, const http_answer&) { --imports_; };
  }
  const auto key = request.header("idempotency-key");
  if (!key || matched_route.reads || matched_route.has_file() || plan.parsed.dry_run)
    return make_call(std::move(plan), node, client);
  if (key->empty() || key->size() > key_max_bytes)
    return invalid_request(400, "Idempotency-Key must have 1 to 255 characters",
                           "use a UUID, for example");
  const auto session = session_of(a.credentials, *key);
  const auto& command = plan.parsed.command;
  if (matched_route.is_single_log_entry && !cli::is_vm_batch(command)) {
    plan.op = {session, 1};
    return make_call(std::move(plan), node, client);
  }
  // The cluster remembers what `apply --create-only` has created, so a repetition can continue.
  const bool can_continue = command.has("--create-only");
  if (can_continue) plan.op = {session, 1};
  plan.claim = [this, session, can_continue,
                hash = hash_of_command(command)]() -> call_plan::claimed {
    if (auto before = idempotency_.begin(session, hash)) return tl::unexpected(std::move(*before));
    return [this, session, can_continue](const cli::command_result& r, const http_answer& answer) {
      const bool may_run_again =
          is_retryable_refusal(r) || (can_continue && status_of(r.failure.code) == 504);
      idempotency_.end(session, may_run_again ? std::nullopt : std::optional{answer});
    };
  };
  return make_call(std::move(plan), node, client);
}

service::exchange_or_response service::begin_stream(const http_request& request,
                                                    const route& matched_route,
                                                    parsed_request parsed, client::port& node,
                                                    client_end& client) const {
  if (matched_route.type == route::kind::console) {
    auto accepted = websocket::accept(request);
    if (!accepted)
      return invalid_request(426, "the console requires a WebSocket",
                             "to read recent output without one, use /v1/vm/logs",
                             "Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n");
    return make_console_socket(std::move(parsed.command), std::move(*accepted), node, client);
  }
  event_plan plan{
      .list = std::move(parsed.command), .leader = leader_, .coalesce = parsed.coalesce};
  if (const auto last = request.header("last-event-id").value_or(""); !last.empty()) {
    const auto index = parse_unsigned(last);
    if (!index)
      return invalid_request(400, "Last-Event-ID is not a log index",
                             "send the last id that you received from the stream");
    plan.resume = *index;
  }
  return make_event_stream(std::move(plan), node, client);
}

const std::string& service::description() {
  if (description_.empty()) description_ = openapi_text(version_);
  return description_;
}

}  // namespace blixard::api
