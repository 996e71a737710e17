// Tests the API service from request header to response, with a fake node and a fake HTTP client.
#include "runtime/api/service.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "messages/proto.hpp"
#include "runtime/api/call.hpp"
#include "runtime/api/caller.hpp"
#include "runtime/api/responses.hpp"
#include "tests/unit/cli/shell/scripted_port.hpp"

namespace blixard::api {
namespace {

using ::testing::HasSubstr;
using ::testing::Not;
using header_list = std::vector<std::pair<std::string_view, std::string_view>>;

constexpr std::string_view key_header = "Blixard-Session-Key";
const std::string a_cookie = "a=b; __Host-blixard=" + std::string(32, 'c');
const std::string a_key = std::string(32, 'd') + "7f3a9c";

struct fake_client final : client_end {
  void answer(const http_answer& whole) override { answered = whole; }
  void answer_in_pieces(std::unique_ptr<long_response> response) override {
    answered = whole_of(*response);
  }
  void open_stream(const http_answer& head) override { answered = head; }
  void write(std::string_view bytes) override { out += bytes; }
  void end_stream() override { has_ended = true; }
  [[nodiscard]] std::size_t unsent() const override { return out.size(); }
  [[nodiscard]] std::string& received() override { return in; }
  void wake_at(std::uint64_t /*mono_ms*/) override {}
  [[nodiscard]] bool accepts_chunks() const override { return true; }
  [[nodiscard]] cli::task_clock now() const override { return {now_ms, 77}; }

  http_answer answered{.status = 0};
  std::string in;
  std::string out;
  bool has_ended = false;
  std::uint64_t now_ms = 1000;
};

class service_test : public ::testing::Test {
 protected:
  /// Starts a request. Returns the HTTP status if it is answered immediately, otherwise 0.
  int ask(std::string_view target, std::string_view body = {}, header_list headers = {}) {
    work.reset();
    client.answered.status = 0;
    headers.emplace_back("Content-Type", "application/json; charset=utf-8");
    const auto mark = std::min(target.find('?'), target.size());
    const http_request request{.method = body.empty() ? "GET" : "POST",
                               .path = target.substr(0, mark),
                               .query = target.substr(std::min(mark + 1, target.size())),
                               .headers = std::move(headers)};
    auto begun =
        api.admit(request, certificate)
            .and_then(
                [&](service::admitted a) -> tl::expected<std::unique_ptr<exchange>, http_answer> {
                  if (const auto ok = a.needs_authentication() ? authenticate() : verdict{}; !ok)
                    return tl::unexpected(ok.error());
                  return api.begin(
                      request, std::move(a), body,
                      [&](const auto& as) -> client::port& {
                        shown = as;
                        return node;
                      },
                      client);
                });
    if (!begun) return (client.answered = begun.error()).status;
    work = std::move(*begun);
    work->turn();
    return client.answered.status;
  }

  using verdict = tl::expected<void, http_answer>;
  verdict authenticate() {
    std::optional<verdict> out;
    service::authenticate(node, [&](verdict v) { out = std::move(v); });
    EXPECT_TRUE(pending_query().has_whoami());
    authentication == errc::ok ? node.answer(0, {}) : node.fail(0, authentication);
    return out.value();
  }

  [[nodiscard]] pb::Query pending_query() const {
    pb::Query out;
    EXPECT_TRUE(parse(out, node.calls.at(0).what.body));
    return out;
  }

  void node_has_events(const std::vector<std::uint64_t>& indexes, std::uint64_t next,
                       std::uint64_t kept_from = 0) {
    pb::Answer a;
    a.set_node(1);
    a.mutable_events()->set_next(next);
    a.mutable_events()->set_kept_from(kept_from);
    for (const auto index : indexes) a.mutable_events()->add_items()->set_index(index);
    node.answer(0, a);
  }

  void turn_later() {
    client.now_ms += 1000;
    work->turn();
  }

  static std::string token_with(char secret) {
    return net::token{.authority = std::string(16, 'a'),
                      .secret = std::string(16, secret),
                      .addresses = {{"127.0.0.1", 7001}}}
        .text();
  }

  service api{page_files({}, {}), "1", [] { return node_id{2}; }};
  shell::test::scripted_port node;
  fake_client client;
  std::optional<net::proof> certificate;  // nullopt means no TLS
  errc authentication = errc::ok;         // the node's answer to the caller's credentials
  std::optional<net::proof> shown;
  std::unique_ptr<exchange> work;
};

TEST(status, distinguishes_unknown_outcomes_and_sets_retry_after) {
  for (int i = 1; i < errc_count; ++i) {
    const auto code = static_cast<errc>(i);
    EXPECT_EQ(outcome_of(code) == outcome::info, status_of(code) == 500 || status_of(code) == 504);
  }
  const auto busy = failure({errc::overloaded, "busy", "", 1001});
  EXPECT_EQ(busy.status, 429);
  EXPECT_THAT(busy.headers, HasSubstr("Retry-After: 2\r\n"));
}

TEST_F(service_test, with_tls_only_requests_with_credentials_reach_the_node) {
  certificate = net::proof{};
  EXPECT_EQ(ask("/v1/vm/list"), 401);
  EXPECT_EQ(ask("/v1/no/such"), 401);
  EXPECT_EQ(ask("/v1/vm/list", {}, {{"Cookie", "__Host-blixard="}}), 401);
  EXPECT_TRUE(node.calls.empty());
  const auto bearer = "bearer " + token_with('b');
  EXPECT_EQ(ask("/v1/vm/list", {},
                {{"Cookie", a_cookie}, {key_header, a_key}, {"Authorization", bearer}}),
            0);
  EXPECT_EQ(shown.value().token, net::hash_of_secret(std::string(16, 'b')));
  EXPECT_FALSE(shown.value().session_of);
}

TEST_F(service_test, a_session_needs_both_its_cookie_and_its_key) {
  certificate = net::proof{};
  EXPECT_EQ(ask("/v1/vm/list", {}, {{key_header, a_key}}), 401);
  EXPECT_EQ(ask("/v1/vm/list", {}, {{"Cookie", a_cookie}, {key_header, "short"}}), 401);
  EXPECT_EQ(ask("/v1/vm/list", {}, {{"Cookie", a_cookie}}), 401);
  EXPECT_THAT(client.answered.headers, Not(HasSubstr("Cookie")));
  const auto with_token = "__Host-blixard=" + token_with('c');
  EXPECT_EQ(ask("/v1/vm/list", {}, {{"Cookie", with_token}, {key_header, a_key}}), 401);
  EXPECT_THAT(client.answered.headers, HasSubstr("Max-Age=0"));
  EXPECT_TRUE(node.calls.empty());
  EXPECT_EQ(ask("/v1/vm/list", {}, {{"Cookie", a_cookie}, {key_header, a_key}}), 0);
  const auto from_header = shown.value();
  EXPECT_EQ(from_header.session_of, "7f3a9c");
  EXPECT_EQ(ask("/v1/vm/list?session_key=" + a_key, {}, {{"Cookie", a_cookie}}), 0);
  EXPECT_EQ(shown.value().token, from_header.token);
}

TEST_F(service_test, login_begins_a_session_only_for_a_token_that_the_node_accepts) {
  certificate = net::proof{};
  const auto body = R"({"token":")" + token_with('t') + "\"}";
  ASSERT_EQ(ask("/v1/login", body), 0);
  node.fail(0, errc::unauthenticated);
  EXPECT_THAT(client.answered.headers, Not(HasSubstr("Cookie")));

  // A session whose outcome is unknown must not be the one that this node keeps.
  ASSERT_EQ(ask("/v1/login", body, {{"Cookie", a_cookie}}), 0);
  node.answer(0, {});
  const auto proposed = node.calls.at(0).command().web_session_open();
  node.fail(0, errc::timeout);
  const auto kept = pending_query().local_session_open();
  EXPECT_NE(kept, proposed);
  node.answer(0, {});
  const auto headers = client.answered.headers;
  EXPECT_THAT(headers, HasSubstr(a_cookie.substr(a_cookie.find("__Host")) + ";"));
  const auto key = headers.substr(headers.find(key_header) + key_header.size() + 2, 32);
  EXPECT_EQ(ask("/v1/vm/list", {}, {{"Cookie", a_cookie}, {key_header, key}}), 0);
  EXPECT_EQ(shown.value().token, kept);
}

TEST_F(service_test, logout_fails_if_the_session_may_still_be_valid) {
  certificate = net::proof{};
  for (const auto& [code, status] :
       {std::pair{errc::unavailable, 503}, {errc::unauthenticated, 200}}) {
    ASSERT_EQ(ask("/v1/logout", "{}", {{"Cookie", a_cookie}, {key_header, a_key}}), 0);
    EXPECT_TRUE(pending_query().has_sign_out());
    node.fail(0, code);
    EXPECT_EQ(client.answered.status, status);
    EXPECT_EQ(client.answered.headers.find("Max-Age=0") != std::string::npos, status == 200);
  }
}

TEST(origin, must_match_the_host_which_must_be_loopback_without_tls) {
  const auto is_foreign = [](header_list headers, bool has_tls) {
    headers.emplace_back("Host", "a:7080");
    return check_origin({.headers = std::move(headers)}, has_tls).has_value();
  };
  EXPECT_FALSE(is_foreign({}, true));
  EXPECT_FALSE(is_foreign({{"Origin", "https://a:7080"}, {"Sec-Fetch-Site", "same-origin"}}, true));
  EXPECT_FALSE(is_foreign({{"Origin", "http://a:7080"}}, false));
  for (const auto* other : {"http://a:7080", "https://a:7081", "https://a:7080.b", "null", ""})
    EXPECT_TRUE(is_foreign({{"Origin", other}}, true)) << other;
  EXPECT_TRUE(is_foreign({{"Sec-Fetch-Site", "same-site"}}, true));
  for (const auto* host : {"localhost", "localhost:1", "127.0.0.2:7080", "[::1]", "[::1]:7080"})
    EXPECT_FALSE(check_host_header({.headers = {{"Host", host}}})) << host;
  for (const auto* host : {"", "localhost.a", "127.0.0.1.a:7080", "10.0.0.1", "a:127.0.0.1"})
    EXPECT_TRUE(check_host_header({.headers = {{"Host", host}}})) << host;
}

TEST_F(service_test, an_idempotency_key_maps_to_a_cluster_session_per_token) {
  certificate = net::proof{};
  const auto session_with = [&](char secret, std::string_view key) {
    const auto bearer = "Bearer " + token_with(secret);
    EXPECT_EQ(ask("/v1/vm/stop", R"({"name":"a"})",
                  {{"Authorization", bearer}, {"Idempotency-Key", key}}),
              0);
    return node.calls.at(0).command().client();
  };
  EXPECT_EQ(session_with('a', "k"), session_with('a', "k"));
  EXPECT_NE(session_with('a', "k"), session_with('a', "l"));
  EXPECT_NE(session_with('a', "k"), session_with('b', "k"));
}

TEST_F(service_test,
       a_local_idempotency_key_is_released_after_a_transient_error_but_not_a_disconnect) {
  const auto snapshot = [&] {
    return ask("/v1/cluster/snapshot", "{}", {{"Idempotency-Key", "k"}});
  };
  ASSERT_EQ(snapshot(), 0);
  node.fail(0, errc::no_leader);
  ASSERT_EQ(snapshot(), 0);
  auto first = std::move(work);
  EXPECT_EQ(snapshot(), 409);
  first.reset();
  EXPECT_EQ(snapshot(), 504);
  EXPECT_TRUE(node.calls.empty());
}

TEST_F(service_test, only_authorised_callers_can_use_a_local_idempotency_key_or_read_its_result) {
  certificate = net::proof{};
  const auto bearer = "Bearer " + token_with('a');
  const auto snapshot = [&](errc auth_result) {
    authentication = auth_result;
    return ask("/v1/cluster/snapshot", "{}", {{"Authorization", bearer}, {"Idempotency-Key", "k"}});
  };
  EXPECT_EQ(snapshot(errc::permission_denied), 403);
  ASSERT_EQ(snapshot(errc::ok), 0);
  node.answer(0, {});
  EXPECT_EQ(snapshot(errc::ok), 200);
  EXPECT_EQ(snapshot(errc::unauthenticated), 401);
  EXPECT_TRUE(node.calls.empty());
}

TEST_F(service_test, a_backup_download_applies_backpressure_and_omits_the_last_chunk_on_failure) {
  ASSERT_EQ(ask("/v1/cluster/backup"), 0);
  pb::Answer first;
  first.mutable_backup()->set_id(7);
  first.mutable_backup()->set_data("0123456789");
  node.answer(0, first);
  turn_later();
  EXPECT_TRUE(node.calls.empty());
  EXPECT_EQ(std::exchange(client.out, {}), "a\r\n0123456789\r\n");
  turn_later();
  EXPECT_EQ(pending_query().backup().id(), 7U);
  node.fail(0, errc::unauthenticated);
  EXPECT_TRUE(client.has_ended);
  EXPECT_EQ(client.out, "");
}

TEST_F(service_test, an_upload_retries_a_chunk_and_cleans_up_when_the_client_times_out) {
  const auto& matched_route = *find_route("/v1/image/add", "PUT").value();
  work = make_call({.matched_route = &matched_route,
                    .parsed = parse_query_request(matched_route, "image=a").value(),
                    .body = {5, true}},
                   node, client);
  const auto node_has = [&](std::uint64_t bytes) {
    pb::Answer a;
    a.mutable_job()->set_done_bytes(bytes);
    node.answer(0, a);
  };
  work->turn();
  node.fail(0, errc::not_found);
  pb::Answer whoami;
  auto& grant = *whoami.mutable_caller()->add_grants();
  grant.set_tenant("*");
  grant.set_role(pb::ROLE_OPERATOR);
  node.answer(0, whoami);
  EXPECT_EQ(pending_query().upload().total(), 5U);
  EXPECT_EQ(client.out, "");
  node_has(0);
  EXPECT_THAT(client.out, HasSubstr("100 Continue"));
  client.in = "abc";
  turn_later();
  node.fail(0, errc::overloaded);
  turn_later();
  node_has(0);
  EXPECT_EQ(pending_query().upload().data(), "abc");
  node_has(3);
  turn_later();
  EXPECT_EQ(client.answered.status, 0);
  client.now_ms += 20'000;
  turn_later();
  EXPECT_EQ(client.answered.status, 408);
  work.reset();
  EXPECT_EQ(node.cancelled, 2);  // cleanup of the file and the task; replies are not awaited
}

/// Fixture for `vm copy`. Scripts in the fake guest always succeed.
class vm_copy_test : public service_test {
 protected:
  void begin(const char* method, const char* query, announced_body body = {}) {
    const auto& matched_route = *find_route("/v1/vm/copy", method).value();
    work = make_call({.matched_route = &matched_route,
                      .parsed = parse_query_request(matched_route, query).value(),
                      .body = body},
                     node, client);
    work->turn();
  }
  void script_prints(const std::string& text) {
    pb::Answer a;
    a.mutable_guest_output()->set_ended(true);
    a.mutable_guest_output()->set_out(text);
    node.answer(0, a);
  }
  void set_guest_file_systems(const std::string& data) {
    pb::Answer a;
    a.mutable_guest_piece()->set_data(data);
    node.answer(0, a);
  }
};

TEST_F(vm_copy_test, an_upload_is_streamed_into_the_guest_and_a_failed_chunk_is_retried) {
  begin("PUT", "to=db:/etc/a", {5, true});
  EXPECT_EQ(client.out, "") << "no 100 Continue yet: the guest may reject the path";
  script_prints("/etc/a");
  EXPECT_THAT(client.out, HasSubstr("100 Continue"));
  client.in = "abc";
  work->turn();
  EXPECT_TRUE(node.calls.empty());
  client.in = "deGET /";
  work->turn();
  node.fail(0, errc::overloaded);
  turn_later();
  EXPECT_EQ(pending_query().guest_file().data(), "abcde");
  set_guest_file_systems("");
  EXPECT_EQ(*pending_query().guest_exec().argv().rbegin(), "644");
  script_prints("");
  EXPECT_THAT(client.answered.body, HasSubstr(R"("file":"db:/etc/a","bytes":5)"));
}

TEST_F(vm_copy_test, an_incomplete_upload_leaves_nothing_in_the_guest) {
  begin("PUT", "to=db:/etc/a", {5});
  script_prints("/etc/a");
  client.now_ms += http_file::silence_max_ms - 2000;
  turn_later();
  EXPECT_EQ(client.answered.status, 0);
  turn_later();
  EXPECT_EQ(client.answered.status, 408);
  work.reset();
  EXPECT_EQ(node.cancelled, 1);  // the script that removes the partial file
}

TEST_F(vm_copy_test, a_download_applies_backpressure_and_omits_the_last_chunk_on_failure) {
  begin("GET", "from=db:/tmp/a%22%0D%0Ab");
  script_prints("9 644");
  set_guest_file_systems("abc");
  EXPECT_THAT(client.answered.headers, HasSubstr("filename=a___b\r\n"));
  turn_later();
  EXPECT_TRUE(node.calls.empty());
  EXPECT_EQ(std::exchange(client.out, {}), "3\r\nabc\r\n");
  work->turn();
  EXPECT_EQ(pending_query().guest_file().offset(), 3U);
  node.fail(0, errc::not_found);
  EXPECT_TRUE(client.has_ended);
  EXPECT_EQ(client.out, "");
}

TEST_F(vm_copy_test, paths_on_the_node_are_rejected) {
  for (const auto& [method, query] :
       {std::pair{"GET", "from=/etc/hostname"}, {"PUT", "to=/tmp/a"}, {"PUT", "to=db:/tmp/"}}) {
    client.answered.status = 0;
    begin(method, query);
    EXPECT_EQ(client.answered.status, 400) << query;
    EXPECT_TRUE(node.calls.empty());
  }
}

TEST(idempotency_cache, evicts_the_oldest_entries_at_the_count_and_size_limits) {
  idempotency_cache kept;
  const auto keep = [&](std::size_t key, std::size_t bytes) {
    ASSERT_FALSE(kept.begin(std::to_string(key), "r"));
    kept.end(std::to_string(key), http_answer{.body = std::string(bytes, 'x')});
  };
  for (std::size_t key = 0; key <= idempotency_cache::answers_max; ++key) keep(key, 1);
  EXPECT_EQ(kept.begin("1", "r").value().body, "x");
  EXPECT_FALSE(kept.begin("0", "r"));
  keep(5000, idempotency_cache::bytes_max + 1);
  EXPECT_EQ(kept.begin("5000", "r").value().status, 200);
  EXPECT_FALSE(kept.begin("1024", "r"));
}

TEST_F(service_test, a_dry_run_sends_only_queries) {
  ASSERT_EQ(ask("/v1/vm/delete", R"({"name":["a","b"],"dry_run":true,"wait":"deleted"})"), 0);
  for (const auto* name : {"a", "b"}) {
    pb::Command tried;
    ASSERT_TRUE(tried.ParseFromString(pending_query().trial()));
    EXPECT_EQ(tried.vm_action().name(), name);
    EXPECT_EQ(node.calls[0].what.kind, frame_kind::query);
    node.answer(0, {});
  }
  EXPECT_EQ(client.answered.status, 200);
  EXPECT_TRUE(node.calls.empty());
}

TEST_F(service_test, only_the_last_event_of_an_entry_has_an_id_and_a_slow_reader_gets_one_page) {
  ASSERT_EQ(ask("/v1/event/follow?after=3", {}, {{"Last-Event-ID", "5"}}), 0);
  EXPECT_EQ(pending_query().event_list().after(), 5U);
  node_has_events({6, 6}, 9);
  EXPECT_THAT(client.out, ::testing::MatchesRegex(
                              "event: event\ndata: [^\n]*\n\nevent: event\nid: 6\ndata: [^\n]*\n\n"
                              "event: pulse\nid: 9\n"
                              "data: .\"index\":9,\"node\":1,\"leader\":2,\"time_ms\":77.\n\n"));
  turn_later();
  EXPECT_TRUE(node.calls.empty());
  client.out.clear();
  turn_later();
  EXPECT_EQ(pending_query().event_list().after(), 9U);
  EXPECT_EQ(node.calls[0].what.kind, frame_kind::local);
  node_has_events({}, 9, 500);
  EXPECT_THAT(client.out, HasSubstr("event: failure\n"));
  EXPECT_TRUE(client.has_ended);
}

TEST_F(service_test, resuming_after_events_were_discarded_returns_410) {
  ASSERT_EQ(ask("/v1/event/follow", {}, {{"Last-Event-ID", "5"}}), 0);
  node_has_events({500}, 500, 500);
  EXPECT_EQ(client.answered.status, 410);
  EXPECT_EQ(ask("/v1/event/follow", {}, {{"Last-Event-ID", "x"}}), 400);
}

TEST_F(service_test, an_unread_console_buffers_one_chunk_and_reports_skipped_bytes) {
  ASSERT_EQ(ask("/v1/vm/console?name=web", {},
                {{"Connection", "Upgrade"},
                 {"Upgrade", "websocket"},
                 {"Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ=="},
                 {"Sec-WebSocket-Version", "13"}}),
            0);
  node.answer(0, {});
  EXPECT_EQ(client.answered.status, 101);
  const auto prints = [&](std::uint64_t offset) {
    while (node.calls.empty() && !client.has_ended) {
      client.out.clear();
      turn_later();
    }
    pb::Answer a;
    a.set_node(1);
    a.mutable_console()->set_offset(offset);
    a.mutable_console()->set_data(std::string(70'000, 'x'));
    node.answer(0, a);
  };
  prints(0);
  const auto held = client.out.size();
  client.in = "\x89\x80mask";  // a ping
  turn_later();
  EXPECT_TRUE(node.calls.empty());
  EXPECT_EQ(client.out.size(), held);
  prints(74'096);
  EXPECT_THAT(client.out, HasSubstr("\"skipped\":4096"));
  client.out.clear();
  client.in = "\x82\x01x";  // not masked
  turn_later();
  EXPECT_EQ(client.out, "\x88\x02\x03\xea");
  EXPECT_TRUE(client.has_ended);
}

}  // namespace
}  // namespace blixard::api
