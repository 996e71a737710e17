#include "runtime/api/responses.hpp"

#include <algorithm>
#include <nlohmann/json.hpp>
#include <optional>
#include <set>
#include <utility>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/resource.hpp"
#include "runtime/cli/json_stream.hpp"

namespace blixard::api {
namespace {

using json = nlohmann::ordered_json;

/// Adds the headers that some errors require.
void add_error_headers(const error& e, http_answer& to) {
  if (e.code == errc::unauthenticated) to.headers += "WWW-Authenticate: Bearer\r\n";
  if (e.code == errc::overloaded)
    to.headers +=
        "Retry-After: " + std::to_string(std::max(1U, (e.retry_after_ms + 999) / 1000)) + "\r\n";
}

std::string etag_header(const json& result) {
  const auto revision = result.find("revision");
  return revision == result.end() ? std::string{} : "ETag: \"" + revision->dump() + "\"\r\n";
}

/// Implements `fields`: removes unrequested keys from objects, and records all keys that it sees.
class field_filter {
 public:
  explicit field_filter(const std::vector<std::string>& fields)
      : wanted_(fields.begin(), fields.end()) {}

  /// In a list result, the first value holds the items. For several VMs, each item has its own
  /// result.
  void apply(json& result, bool is_batch) {
    if (result.empty() || !result.front().is_array()) return filter_keys(result);
    for (auto& item : result.front())
      if (!is_batch)
        filter_keys(item);
      else if (item.contains("result"))
        filter_keys(item["result"]);
  }

  [[nodiscard]] bool has_seen_all() const { return std::ranges::includes(seen_, wanted_); }

  [[nodiscard]] std::optional<error> unknown_field() const {
    const auto unknown =
        std::ranges::find_if(wanted_, [&](const auto& field) { return !seen_.contains(field); });
    if (seen_.empty() || unknown == wanted_.end()) return std::nullopt;
    std::string known;
    for (const auto& key : seen_) known += (known.empty() ? "available fields: " : ", ") + key;
    return make_error(errc::invalid_argument,
                      "fields: the result has no field " + cli::build::quoted(*unknown), known);
  }

 private:
  /// True for the items of a list that has computed only those keys, except for the first.
  [[nodiscard]] bool has_only_wanted_keys(const json& object) const {
    return seen_ == wanted_ && object.size() == wanted_.size() &&
           std::ranges::all_of(object.get_ref<const json::object_t&>(),
                               [&](const auto& member) { return wanted_.contains(member.first); });
  }

  void filter_keys(json& object) {
    if (!object.is_object() || has_only_wanted_keys(object)) return;
    auto kept = json::object();
    for (auto it = object.begin(); it != object.end(); ++it) {
      seen_.insert(it.key());
      if (wanted_.contains(it.key())) kept[it.key()] = std::move(*it);
    }
    object = std::move(kept);
  }

  const std::set<std::string> wanted_;
  std::set<std::string> seen_;
};

class command_response final : public long_response {
 public:
  command_response(const route& r, const parsed_request& o, const cli::command_result& end)
      : command_(o.command),
        reads_(r.reads),
        is_dry_run_(o.dry_run),
        has_fields_(!command_.fields.empty() && (end.ok() || end.each)),
        chosen_(command_.fields),
        text_(end, &command_) {
    auto& document = text_.document();
    const bool has_other_revision = end.answer && end.answer->has_other_revision();
    head_ = json_answer(has_other_revision ? 412 : status_of(end.failure.code), {});
    head_.body.clear();
    if (end.ok() && !is_dry_run_) head_.headers += etag_header(document["result"]);
    add_error_headers(end.failure, head_);
    if (has_fields_) choose_fields(document["result"]);
    needs_dry_run_mark_ = is_dry_run_ && !document.contains("dry_run");
  }

  /// Some keys occur only in some items, so an unknown field is certain only after the last part.
  std::optional<http_answer> head() override {
    if (!has_fields_ || !reads_ || chosen_.has_seen_all()) return head_;
    if (searched_parts_ == text_.parts().count()) {
      const auto why = chosen_.unknown_field();
      return why ? failure(*why) : head_;
    }
    auto part = text_.result_of_part(searched_parts_++);
    if (!part) return failure(part.error());
    choose_fields(*part);
    return std::nullopt;
  }

  std::optional<std::string> next() override {
    auto piece = text_.next([this](json& result) {
      if (has_fields_) choose_fields(result);
    });
    if (!piece) return std::nullopt;
    if (std::exchange(needs_dry_run_mark_, false)) piece->insert(1, "\"dry_run\":true,");
    if (has_ended()) *piece += '\n';
    return std::move(*piece);
  }

  [[nodiscard]] bool has_ended() const override { return text_.has_ended(); }
  [[nodiscard]] std::size_t bytes() const override { return text_.parts().bytes(); }
  [[nodiscard]] bool may_be_refused() const override { return reads_ || is_dry_run_; }

 private:
  void choose_fields(json& result) { chosen_.apply(result, text_.parts().whole().each != nullptr); }

  const cli::invocation command_;
  const bool reads_;
  const bool is_dry_run_;
  const bool has_fields_;
  field_filter chosen_;
  cli::json_stream text_;
  http_answer head_;
  std::size_t searched_parts_ = 0;
  bool needs_dry_run_mark_ = false;
};

}  // namespace

int status_of(errc code) noexcept {
  switch (code) {
    case errc::ok:
      return 200;
    case errc::invalid_argument:
      return 400;
    case errc::unauthenticated:
      return 401;
    case errc::permission_denied:
      return 403;
    case errc::not_found:
      return 404;
    case errc::already_exists:
    case errc::conflict:
    case errc::invalid_state:
    case errc::cancelled:
      return 409;
    case errc::too_large:
      return 413;
    case errc::unplaceable:
    case errc::quota_exceeded:
      return 422;
    case errc::overloaded:
      return 429;
    case errc::internal:
      return 500;
    case errc::unsupported:
      return 501;
    case errc::no_leader:
    case errc::not_leader:
    case errc::unavailable:
      return 503;
    case errc::timeout:
    case errc::connection_lost:
    case errc::leadership_lost:
      return 504;
    case errc::disk_full:
      return 507;
  }
  return 500;
}

http_answer json_answer(int status, std::string body) {
  body += '\n';
  return {.status = status,
          .content_type = "application/json",
          .headers = "Cache-Control: no-store\r\nX-Content-Type-Options: nosniff\r\n",
          .body = std::move(body)};
}

std::string failure_json(const error& e) { return cli::render_json(cli::result_of(e), nullptr); }

http_answer failure(const error& e, int status) {
  auto out = json_answer(status != 0 ? status : status_of(e.code), failure_json(e));
  add_error_headers(e, out);
  return out;
}

std::unique_ptr<long_response> response_to(const route& r, const parsed_request& o,
                                           const cli::command_result& end) {
  return std::make_unique<command_response>(r, o, end);
}

http_answer whole_of(long_response& response) {
  auto out = response.head();
  while (!out) out = response.head();
  if (!out->body.empty()) return std::move(*out);
  while (!response.has_ended()) {
    const auto piece = response.next();
    if (!piece) return failure(make_error(errc::internal, "cannot decode the node's answer"));
    out->body += *piece;
  }
  return std::move(*out);
}

}  // namespace blixard::api
