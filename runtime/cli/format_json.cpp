// Renders a command's result as JSON, one object per line. Fields may be added but never removed.
// Each resource defines the format of its own answers (resource.hpp).
#include <algorithm>
#include <functional>
#include <string>
#include <utility>

#include "messages/check.hpp"
#include "runtime/cli/commands/cluster/event.hpp"
#include "runtime/cli/commands/stacks/object_settings.hpp"
#include "runtime/cli/commands/vm/vm.hpp"
#include "runtime/cli/commands/vm/vm_migrate.hpp"
#include "runtime/cli/core/confirmation.hpp"
#include "runtime/cli/core/format.hpp"
#include "runtime/cli/core/quantities.hpp"
#include "runtime/cli/core/resource.hpp"
#include "runtime/cli/json_stream.hpp"
#include "runtime/model/setting_warnings.hpp"

namespace blixard::cli {
namespace {

std::string_view op_name(errc code) {
  switch (outcome_of(code)) {
    case outcome::ok:
      return "ok";
    case outcome::fail:
      return "fail";
    case outcome::info:
      return "info";
  }
  return "info";
}

json error_json(const error& e, const invocation* inv) {
  json out{{"code", to_string(e.code)},
           {"message", e.message.empty() ? std::string(to_string(e.code)) : e.message}};
  if (!e.hint.empty()) out["hint"] = hint_of(e, inv);
  if (!e.details.flag.empty()) out["flag"] = e.details.flag;
  constexpr std::size_t name_max_bytes = 255;  // a longer text is bad input, and names no object
  for (const auto& name : e.details.names)
    if (name.size() <= name_max_bytes) out["names"].push_back(name);
  if (e.code == errc::overloaded || e.retry_after_ms != 0) out["retry_after_ms"] = e.retry_after_ms;
  return out;
}

json rescue_json(const pb::Rescue& done) {
  constexpr std::array<const char*, pb::Rescue::Source_ARRAYSIZE> sources{
      "current", "shortened", "newest", "older", "image", "empty", "backup"};
  json disks = json::array();
  for (const auto& disk : done.disks())
    disks.push_back({{"name", disk.name()},
                     {"source", pb::Rescue::Source_IsValid(disk.source())
                                    ? sources[static_cast<std::size_t>(disk.source())]
                                    : "unknown"},
                     {"node", disk.node()},
                     {"as_of_ms", disk.as_of_ms()}});
  return {{"disks", std::move(disks)},
          {"kept_on", std::vector<std::uint64_t>(done.kept_on().begin(), done.kept_on().end())},
          {"snapshot", done.snapshot()},
          {"snapshot_ms", done.snapshot_ms()},
          {"backup_ms", done.backup_ms()}};
}

void add_node_warnings(const command_result& r, json& to) {
  if (r.answer)
    for (const auto& warning : r.answer->warnings()) to["warnings"].push_back(warning);
  if (r.answer && r.answer->has_rescue()) to["rescue"] = rescue_json(r.answer->rescue());
}

/// Renders a command on several VMs: for each VM, its name and the answer that a command on that VM
/// alone would give.
json each_json(const std::vector<command_result>& each, const invocation* inv) {
  json out = json::array();
  for (const auto& r : each) {
    json one{{"name", r.about}, {"op", op_name(r.failure.code)}};
    if (!r.ok()) one["error"] = error_json(r.failure, inv);
    if (r.index) one["index"] = r.index.value();
    if (r.answer && r.answer->has_vm()) one["result"] = vm_json(r.answer->vm());
    add_node_warnings(r, one);
    out.push_back(std::move(one));
  }
  return {{"vms", std::move(out)}};
}

void add_consequences(const command_result& r, const invocation& inv, json& to) {
  const auto is_tried = [](const command_result& one) {
    return one.answer && one.answer->has_consequences();
  };
  if (!inv.has("--dry-run") && !is_tried(r) && !(r.each && std::ranges::any_of(*r.each, is_tried)))
    return;
  if (const auto all = consequences_of(inv, r); all.kind != harm::none)
    to["consequences"] = {{"kind", name_of(all.kind)}, {"sentences", all.sentences}};
}

json result_json(const command_result& r, const invocation* inv) {
  if (r.each) return each_json(*r.each, inv);
  if (r.disks) return disks_json(*r.disks);
  if (r.answer)
    if (const auto* shown = view_of(static_cast<int>(r.answer->result_case()), inv))
      return shown->as_json(r, inv);
  if (r.task_id != 0) return {{"task", r.task_id}, {"text", r.text}};
  return r.text.empty() ? json::object() : json{{"text", r.text}};
}

/// The member "result" comes from `shown`, which is `r` or has fewer items.
json answer_json(const command_result& r, const command_result& shown, const invocation* inv) {
  json out = json::object();
  out["op"] = op_name(r.failure.code);
  if (!r.ok()) out["error"] = error_json(r.failure, inv);
  if (r.index || r.ok()) out["index"] = r.index.value();
  if (r.term || r.ok()) out["term"] = r.term.value();
  if (r.node) out["node"] = r.node.value();
  // A rejected `vm create` still returns the per-node reasons. Other failures have no result.
  const bool has_result =
      r.each || (r.answer && r.answer->result_case() != pb::Answer::RESULT_NOT_SET);
  if (r.ok() || has_result) out["result"] = result_json(shown, inv);
  if (r.task_id != 0 && has_result) out["result"]["task"] = r.task_id;
  if (!r.warnings.empty()) out["warnings"] = r.warnings;
  if (!r.notes.empty()) out["notes"] = r.notes;
  if (inv != nullptr && inv->spec != nullptr && inv->has("--dry-run")) out["dry_run"] = true;
  if (inv != nullptr && inv->spec != nullptr) add_consequences(r, *inv, out);
  if (r.answer && r.answer->has_migration())
    out["migration"] = migration_preview_json(r.answer->migration());
  add_node_warnings(r, out);
  if (r.ok() && r.answer && inv != nullptr &&
      (inv->spec->verb == "create" || inv->spec->verb == "set"))
    for (auto& warning : object_warnings(*r.answer)) out["warnings"].push_back(std::move(warning));
  if (r.ok() && inv != nullptr)
    for (auto& warning : unit_warnings(*inv)) out["warnings"].push_back(std::move(warning));
  if (r.ok() && r.answer && r.answer->has_vm())
    for (auto& warning : model::setting_warnings(r.answer->vm()))
      out["warnings"].push_back(std::move(warning));
  if (r.ok() && r.answer && r.answer->has_vm() && inv != nullptr)
    for (auto& warning : vm_change_warnings(r.answer->vm(), *inv))
      out["warnings"].push_back(std::move(warning));
  if (r.ok() && r.answer && inv != nullptr && inv->spec->verb == "show")
    if (auto shown = changeable_settings_json(*r.answer); !shown.is_null())
      out["result"].update(shown);
  return out;
}

}  // namespace

json json_of(const command_result& r, const invocation* inv) { return answer_json(r, r, inv); }

std::string json_text_of(const json& value) {
  return value.dump(-1, ' ', false, json::error_handler_t::replace);
}

json_stream::json_stream(command_result r, const invocation* inv)
    : inv_(inv),
      parts_(std::move(r), inv),
      document_(parts_.count() == 0 ? json_of(parts_.whole(), inv)
                                    : answer_json(parts_.whole(), parts_.rest(), inv)) {}

tl::expected<json, error> json_stream::result_of_part(std::size_t number) const {
  return parts_.part(number).map(
      [this](const command_result& part) { return result_json(part, inv_); });
}

tl::expected<std::string, error> json_stream::next(const std::function<void(json&)>& adjust) {
  if (pieces_++ == 0) {
    auto text = json_text_of(document_);
    if (parts_.count() == 0) return text;
    // No string contains this, because its quotes would be escaped.
    const auto opening = R"("result":{")" + document_["result"].begin().key() + R"(":[)";
    const auto at = text.find(opening);
    CHECK(at != std::string::npos);
    ending_ = text.substr(at + opening.size());
    return text.substr(0, at + opening.size());
  }
  auto result = result_of_part(pieces_ - 2);
  if (!result) return tl::unexpected(std::move(result.error()));
  if (adjust) adjust(*result);
  std::string text;
  if (const auto& items = result->front(); !items.empty()) {
    text = json_text_of(items);
    text.pop_back();
    text.replace(0, 1, std::exchange(has_items_, true) ? "," : "");
  }
  if (has_ended()) text += ending_;
  return text;
}

tl::expected<void, error> write_json(const command_result& r, const invocation* inv,
                                     const std::function<void(const std::string&)>& write) {
  if (r.ok() && r.answer && inv != nullptr && follows_events(*inv)) {
    write(event_lines(r));
    return {};
  }
  for (json_stream pieces(r, inv); !pieces.has_ended();) {
    const auto piece = pieces.next();
    if (!piece) return tl::unexpected(piece.error());
    write(*piece);
  }
  return {};
}

std::string render_json(const command_result& r, const invocation* inv, std::string_view id) {
  std::string text;
  if (const auto ok = write_json(r, inv, [&text](const std::string& piece) { text += piece; }); !ok)
    text = json_text_of(json_of(result_of(ok.error()), inv));
  if (!id.empty()) text.insert(1, "\"id\":" + std::string(id) + ",");
  return text;
}

std::vector<std::string> names_of(const command_result& r, const invocation& list) {
  std::vector<std::string> out;
  if (!r.ok()) return out;
  for (const auto& part : result_json(r, &list))
    if (part.is_array())
      for (const auto& one : part) {
        if (!one.is_object() || one.empty()) continue;
        if (one.front().is_string()) out.push_back(one.front().get<std::string>());
        if (one.front().is_number()) out.push_back(one.front().dump());
      }
  return out;
}

std::string fatal_event(int exit_code, std::string_view message) {
  const json out{{"event", "fatal"}, {"code", exit_code}, {"error", message}};
  return json_text_of(out);
}

}  // namespace blixard::cli
