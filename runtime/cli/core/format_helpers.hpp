// Small texts and pieces of JSON that several nouns show (INTERNAL to the nouns).
#pragma once

#include <cstdint>
#include <string>
#include <utility>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/node_names.hpp"
#include "runtime/cli/core/resource.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {

[[nodiscard]] std::string dash_if(bool nothing, std::string text);
[[nodiscard]] std::string used_of(std::uint64_t used, std::uint64_t total);
[[nodiscard]] std::string size_used_of(std::uint64_t used, std::uint64_t total);
[[nodiscard]] std::string labels_text(const google::protobuf::RepeatedPtrField<pb::Label>& labels);
[[nodiscard]] std::string rejected_text(
    const google::protobuf::RepeatedPtrField<pb::NodeReason>& rejected, const node_names& names);
/// How to see what a list has left out.
[[nodiscard]] std::string more_text(bool truncated, const std::string& next);

/// Keys and values are bytes: what is not UTF-8 is sent a second time, exactly, as base64.
void put_bytes(json& to, const std::string& name, const std::string& bytes);
[[nodiscard]] json resources_json(const pb::Resources& r);
[[nodiscard]] json labels_json(const google::protobuf::RepeatedPtrField<pb::Label>& labels);
[[nodiscard]] json rejected_json(
    const google::protobuf::RepeatedPtrField<pb::NodeReason>& rejected);

template <class Items, class One>
json list_json(const char* name, const Items& items, One one) {
  json list = json::array();
  for (const auto& item : items) list.push_back(one(item));
  return {{name, std::move(list)}};
}

/// A list that may go on: `next` is what --after takes.
template <class Items, class One>
json page_json(const char* name, const Items& items, One one, bool truncated, json next) {
  auto out = list_json(name, items, one);
  out["truncated"] = truncated;
  out["next"] = std::move(next);
  return out;
}

[[nodiscard]] json copy_json(const disk_row::copy& c);

}  // namespace blixard::cli
