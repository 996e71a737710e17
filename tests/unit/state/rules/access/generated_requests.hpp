// Builds commands and queries from their schema, so that a test also covers the ones that are added
// later. Each request names one object, and differs from its plain form in one field.
#pragma once

#include <google/protobuf/descriptor.h>
#include <google/protobuf/message.h>

#include <algorithm>
#include <cstdint>
#include <set>
#include <string>
#include <vector>

namespace blixard::state::testing {

using field_descriptor = google::protobuf::FieldDescriptor;
using field_path = std::vector<const field_descriptor*>;

/// The values to try in each field, by its type. Flags and enums get all of theirs.
struct field_values {
  std::vector<std::string> names;
  std::vector<std::string> ids;
  std::vector<std::uint64_t> numbers;
};

/// Returns the message that has the last field of the path. A repeated message gets one element.
inline google::protobuf::Message& parent_of(google::protobuf::Message& root,
                                            const field_path& path) {
  auto* at = &root;
  for (std::size_t i = 0; i + 1 < path.size(); ++i) {
    const auto& reflection = *at->GetReflection();
    if (!path[i]->is_repeated())
      at = reflection.MutableMessage(at, path[i]);
    else if (reflection.FieldSize(*at, path[i]) == 0)
      at = reflection.AddMessage(at, path[i]);
    else
      at = reflection.MutableRepeatedMessage(at, path[i], 0);
  }
  return *at;
}

inline void set_text(google::protobuf::Message& root, const field_path& path,
                     const std::string& text) {
  auto& parent = parent_of(root, path);
  if (path.back()->is_repeated())
    parent.GetReflection()->AddString(&parent, path.back(), text);
  else
    parent.GetReflection()->SetString(&parent, path.back(), text);
}

/// Appends the paths of the scalar fields at or below `path`, except those in `omitted`.
inline void add_leaves(const field_path& path, const std::set<std::string>& omitted,
                       std::vector<field_path>& out) {
  constexpr std::size_t depth_max = 5;
  const auto* type = path.back()->message_type();
  if (omitted.contains(path.back()->full_name())) return;
  if (type == nullptr) return out.push_back(path);
  for (int i = 0; path.size() < depth_max && i < type->field_count(); ++i) {
    auto longer = path;
    longer.push_back(type->field(i));
    add_leaves(longer, omitted, out);
  }
}

/// Makes the request name an object, in the first of its messages that has a tenant.
inline void name_object(google::protobuf::Message& request, const std::vector<field_path>& leaves,
                        const std::string& tenant, const std::string& name) {
  const auto first = std::ranges::find_if(
      leaves, [](const field_path& path) { return path.back()->name() == "tenant"; });
  if (first == leaves.end()) return;
  auto path = *first;
  const auto& type = *path.back()->containing_type();
  set_text(request, path, tenant);
  for (const char* key : {"name", "vm"}) {
    path.back() = type.FindFieldByName(key);
    if (path.back() != nullptr && path.back()->type() == field_descriptor::TYPE_STRING)
      return set_text(request, path, name);
  }
}

/// Returns one copy of the request for each value of the field.
template <class Request>
std::vector<Request> variations_of(const Request& plain, const field_path& path,
                                   const field_values& values) {
  std::vector<Request> out;
  const auto* field = path.back();
  const auto add = [&]() -> google::protobuf::Message& {
    return parent_of(out.emplace_back(plain), path);
  };
  if (field->cpp_type() == field_descriptor::CPPTYPE_STRING)
    for (const auto& text :
         field->type() == field_descriptor::TYPE_BYTES ? values.ids : values.names)
      set_text(out.emplace_back(plain), path, text);
  if (field->is_repeated()) return out;
  if (field->type() == field_descriptor::TYPE_BOOL) {
    auto& parent = add();
    parent.GetReflection()->SetBool(&parent, field, true);
  }
  for (int i = 1; field->enum_type() != nullptr && i < field->enum_type()->value_count(); ++i) {
    auto& parent = add();
    parent.GetReflection()->SetEnum(&parent, field, field->enum_type()->value(i));
  }
  if (field->type() == field_descriptor::TYPE_UINT64)
    for (const auto number : values.numbers) {
      auto& parent = add();
      parent.GetReflection()->SetUInt64(&parent, field, number);
    }
  return out;
}

}  // namespace blixard::state::testing
