#include "runtime/cli/core/build.hpp"

#include <algorithm>
#include <array>
#include <utility>

#include "messages/check.hpp"
#include "runtime/cli/core/build_helpers.hpp"

namespace blixard::cli::build {
namespace {

request_context context_with_timeout(std::uint32_t timeout_ms) {
  request_context c;
  c.timeout_ms = timeout_ms;
  return c;
}

}  // namespace

bool changes_state(const invocation& i) {
  // --label gives no name to build a request from.
  if (i.spec->act == action::several || selects_by_label(i)) return true;
  if (i.spec->build == nullptr) return false;
  const auto r = i.spec->build(i, {});
  return r && r->kind != frame_kind::query && r->kind != frame_kind::local;
}

request live_names(const completion& wanted, std::uint32_t timeout_ms) {
  const auto kind = wanted.live;
  pb::Query query;
  query.set_stale(true);
  auto& complete = *query.mutable_complete();
  complete.set_what(kind == completes::vm     ? pb::Complete::VMS
                    : kind == completes::node ? pb::Complete::NODES
                                              : pb::Complete::KEYS);
  complete.set_prefix(wanted.word);
  return make_request(frame_kind::local, query, context_with_timeout(timeout_ms));
}

invocation list_of(const completion& wanted) {
  // Start the list after all names that sort before the word. No name begins with anything other
  // than printable ASCII.
  const bool is_plain =
      std::ranges::all_of(wanted.word, [](char c) { return c > ' ' && c < 0x7f; });
  const bool is_by_name = wanted.group != "task" && wanted.group != "pool";  // ordered by ID
  std::string before = is_plain && is_by_name ? wanted.word : std::string{};
  if (!before.empty()) {
    --before.back();
    before += '\x7f';
  }
  const std::array<std::string, 7> words{
      std::string{wanted.group}, "list",   "--limit", "1000", "--after",
      std::move(before),         "--stale"};
  auto out = parse_command(words);
  // this list has no paging
  if (!out) out = parse_command(std::array{words[0], words[1], words.back()});
  CHECK(out.has_value());
  return *std::move(out);
}

request local_whoami(std::uint32_t timeout_ms) {
  pb::Query query;
  query.set_stale(true);
  query.mutable_whoami();
  return make_request(frame_kind::local, query, context_with_timeout(timeout_ms));
}

request local_status(std::uint32_t timeout_ms) {
  pb::Query query;
  query.set_stale(true);
  query.mutable_cluster_status();
  return make_request(frame_kind::local, query, context_with_timeout(timeout_ms));
}

}  // namespace blixard::cli::build
