// Reads and writes a field of a VM's spec by its path, such as "restart.backoff_seconds".
//
// A path has one or two field names. If the first is a list, as in "nics.address", the path refers
// to that field of every item. A path that names no field is a programming error.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "messages/schema/cluster.pb.h"

namespace blixard::model {

using field_descriptor = google::protobuf::FieldDescriptor;

struct field_path {
  const field_descriptor* outer;  // a field of VmSpec
  const field_descriptor* field;  // a field of `outer`, or `outer` itself

  explicit field_path(std::string_view path);
  [[nodiscard]] bool is_nested() const noexcept { return field != outer; }
};

/// Returns true if the field is not zero or empty, or if it is `optional` and has a value.
[[nodiscard]] bool is_set(const pb::VmSpec& spec, const field_path& path);
void clear_field(pb::VmSpec& spec, const field_path& path);

/// Sets an integer, a bool or an enum.
void set_number(pb::VmSpec& spec, const field_path& path, std::uint64_t value);
/// Sets a string, or appends it to a list of strings.
void put_text(pb::VmSpec& spec, const field_path& path, std::string value);

/// Returns the value of an integer, a bool or an enum.
[[nodiscard]] std::uint64_t number_at(const pb::VmSpec& spec, const field_path& path);
/// Returns the items of a list of strings, or a string unless it is empty.
[[nodiscard]] std::vector<std::string> texts_at(const pb::VmSpec& spec, const field_path& path);
/// Returns the field's value, or each item of a list, in a form that is equal for equal values.
[[nodiscard]] std::vector<std::string> values_at(const pb::VmSpec& spec, const field_path& path);

/// Replaces a field of `to` with that of `from`, which must have the same type.
void copy_field(google::protobuf::Message& to, const google::protobuf::Message& from,
                const field_descriptor* field);

/// Returns the fields that two messages of one type encode differently, in the order of their
/// declaration. That is much faster than comparing every field by reflection.
[[nodiscard]] std::vector<const field_descriptor*> fields_that_may_differ(
    const google::protobuf::Message& a, const google::protobuf::Message& b);

}  // namespace blixard::model
