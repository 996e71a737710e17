// Text and JSON fragments that several resources share (INTERNAL to the resources).
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <utility>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/node_names.hpp"
#include "runtime/cli/core/resource.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {

[[nodiscard]] std::string dash_if(bool is_absent, std::string text);
[[nodiscard]] std::string used_of(std::uint64_t used, std::uint64_t total);
[[nodiscard]] std::string size_used_of(std::uint64_t used, std::uint64_t total);
[[nodiscard]] std::string labels_text(const google::protobuf::RepeatedPtrField<pb::Label>& labels);
[[nodiscard]] std::string rejected_text(
    const google::protobuf::RepeatedPtrField<pb::NodeReason>& rejected, const node_names& names);
/// Returns the note that explains how to continue a truncated list, or an empty string.
[[nodiscard]] std::string truncation_note(bool truncated, const std::string& next);

/// Sets a field to a key or value, which may be any bytes. If the bytes are not valid UTF-8, also
/// sets NAME_base64 to their exact value.
void put_bytes(json& to, const std::string& name, const std::string& bytes);
/// Adds the keys `revision` and `stack` to an object's JSON.
[[nodiscard]] json with_meta(json object, const pb::ObjectMeta& meta);
[[nodiscard]] json resources_json(const pb::Resources& r);
[[nodiscard]] json labels_json(const google::protobuf::RepeatedPtrField<pb::Label>& labels);
[[nodiscard]] json rejected_json(
    const google::protobuf::RepeatedPtrField<pb::NodeReason>& rejected);

template <class Items, class RenderItem>
json list_json(const char* name, const Items& items, RenderItem render_item) {
  constexpr std::size_t members_max = 8;  // an ordered object copies its values when it grows
  json out = json::object();
  out.get_ref<json::object_t&>().reserve(members_max);
  auto& list = out[name] = json::array();
  for (const auto& item : items) list.push_back(render_item(item));
  return out;
}

/// Renders one page of a list. `next` is the value to pass to --after.
template <class Items, class RenderItem>
json page_json(const char* name, const Items& items, RenderItem render_item, bool truncated,
               json next) {
  auto out = list_json(name, items, render_item);
  out["truncated"] = truncated;
  out["next"] = std::move(next);
  return out;
}

[[nodiscard]] json replica_json(const disk_row::replica& c);
[[nodiscard]] json live_move_json(const pb::LiveMove& move);

}  // namespace blixard::cli
