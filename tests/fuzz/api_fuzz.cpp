// Fuzzes what the API decodes after HTTP parsing: each route's parameters as a query string and as
// JSON, credentials, and WebSocket frames.
#include "runtime/api/caller.hpp"
#include "runtime/api/routes.hpp"
#include "runtime/api/transport/websocket.hpp"
#include "tests/fuzz/fuzz.hpp"

namespace blixard::fuzz {
namespace {

void check(const api::route& r, const tl::expected<api::parsed_request, error>& got) {
  if (!got) {
    CHECK(!got.error().message.empty());
    return;
  }
  CHECK(got->command.spec == r.spec);
  for (const auto& flag : r.spec->flags)
    for (const auto& value : got->command.values(flag.name))
      CHECK(flag.kind != cli::completes::file || got->command.texts.contains(value));
}

}  // namespace

void one(input in) {
  const auto& r = api::routes()[in.byte() % api::routes().size()];
  const slice bytes = whole(in.rest());
  const std::string_view text = bytes.text();
  check(r, api::parse_query_request(r, text));
  check(r, api::parse_body_request(r, text));
  (void)api::token_in_body(text);
  const http_request request{.query = text,
                             .headers = {{"Host", text}, {"Origin", text}, {"Cookie", text}}};
  (void)api::check_host_header(request);
  (void)api::check_origin(request, true);
  if (const auto shown = api::request_credentials(request, {})) CHECK(!shown->token.empty());
  if (const auto frame = api::websocket::parse(text); frame && *frame) {
    CHECK((*frame)->size <= text.size());
    const auto less = api::websocket::parse(text.substr(0, (*frame)->size - 1));
    CHECK(less.has_value() && !*less);
  }
}

std::vector<std::string> examples() {
  const std::string vm_create(1, '\0');
  return {vm_create + R"({"name":"a","vcpus":2,"label":["a=b"],"ssh_key":"x","dry_run":true})",
          vm_create + "name=a&label=a%3Db&user_data=%23!&fields=a,b&wait=running",
          "\x02{\"name\":[\"a\",\"b\"],\"force\":true}", "\001a=b; __Host-blixard=blx1aaaa",
          "\x01\x82\x83maskabc"};
}

}  // namespace blixard::fuzz
