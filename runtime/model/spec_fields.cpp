#include "runtime/model/spec_fields.hpp"

#include <google/protobuf/io/coded_stream.h>
#include <google/protobuf/text_format.h>
#include <google/protobuf/wire_format_lite.h>

#include <algorithm>
#include <memory>
#include <utility>

#include "messages/check.hpp"

namespace blixard::model {
namespace {

using google::protobuf::Message;

/// Returns the messages that contain the path's field.
std::vector<const Message*> parents_of(const pb::VmSpec& spec, const field_path& path) {
  const auto* reflection = pb::VmSpec::GetReflection();
  if (!path.is_nested()) return {&spec};
  if (!path.outer->is_repeated()) return {&reflection->GetMessage(spec, path.outer)};
  std::vector<const Message*> out;
  out.reserve(static_cast<std::size_t>(reflection->FieldSize(spec, path.outer)));
  for (int i = 0; i < reflection->FieldSize(spec, path.outer); ++i)
    out.push_back(&reflection->GetRepeatedMessage(spec, path.outer, i));
  return out;
}

/// Returns the message that contains the path's field, and creates it if necessary.
Message& mutable_parent_of(pb::VmSpec& spec, const field_path& path) {
  return path.is_nested() ? *pb::VmSpec::GetReflection()->MutableMessage(&spec, path.outer) : spec;
}

bool has_value(const Message& parent, const field_descriptor* field) {
  const auto* reflection = parent.GetReflection();
  return field->is_repeated() ? reflection->FieldSize(parent, field) != 0
                              : reflection->HasField(parent, field);
}

/// Returns the encoded bytes of each field of a message, which are in the order of their numbers.
std::vector<std::pair<int, std::string_view>> encoded_fields(std::string_view message) {
  using google::protobuf::internal::WireFormatLite;
  std::vector<std::pair<int, std::string_view>> out;
  out.reserve(message.size() / 2);
  google::protobuf::io::CodedInputStream in{reinterpret_cast<const std::uint8_t*>(message.data()),
                                            static_cast<int>(message.size())};
  for (std::size_t from = 0, to = 0; const auto tag = in.ReadTag(); from = to) {
    CHECK(WireFormatLite::SkipField(&in, tag));
    to = static_cast<std::size_t>(in.CurrentPosition());
    const int number = WireFormatLite::GetTagFieldNumber(tag);
    if (out.empty() || out.back().first != number)
      out.emplace_back(number, message.substr(from, 0));
    out.back().second = {out.back().second.data(), message.data() + to};
  }
  return out;
}

}  // namespace

std::vector<const field_descriptor*> fields_that_may_differ(const Message& a, const Message& b) {
  const auto a_bytes = a.SerializeAsString();
  const auto b_bytes = b.SerializeAsString();
  const auto a_fields = encoded_fields(a_bytes);
  const auto b_fields = encoded_fields(b_bytes);
  std::vector<const field_descriptor*> out;
  const auto add_missing = [&](const auto& from, const auto& other) {
    for (const auto& one : from) {
      if (std::ranges::find(other, one) != other.end()) continue;
      const auto* field = a.GetDescriptor()->FindFieldByNumber(one.first);
      if (field != nullptr && std::ranges::count(out, field) == 0) out.push_back(field);
    }
  };
  add_missing(a_fields, b_fields);
  add_missing(b_fields, a_fields);
  std::ranges::sort(out, {}, &field_descriptor::index);
  return out;
}

field_path::field_path(std::string_view path) {
  const auto dot = path.find('.');
  outer = field = pb::VmSpec::descriptor()->FindFieldByName(std::string{path.substr(0, dot)});
  CHECK(outer != nullptr);
  if (dot == std::string_view::npos) return;
  field = outer->message_type()->FindFieldByName(std::string{path.substr(dot + 1)});
  CHECK(field != nullptr);
}

bool is_set(const pb::VmSpec& spec, const field_path& path) {
  if (!path.is_nested()) return has_value(spec, path.field);
  if (!has_value(spec, path.outer)) return false;
  if (!path.outer->is_repeated())
    return has_value(pb::VmSpec::GetReflection()->GetMessage(spec, path.outer), path.field);
  return std::ranges::any_of(parents_of(spec, path),
                             [&](const Message* parent) { return has_value(*parent, path.field); });
}

void clear_field(pb::VmSpec& spec, const field_path& path) {
  if (!is_set(spec, path)) return;  // do not create the parent
  const auto clear_in = [&](Message& m) { m.GetReflection()->ClearField(&m, path.field); };
  if (!path.is_nested() || !path.outer->is_repeated())
    return clear_in(mutable_parent_of(spec, path));
  const auto* reflection = pb::VmSpec::GetReflection();
  for (int i = 0; i < reflection->FieldSize(spec, path.outer); ++i)
    clear_in(*reflection->MutableRepeatedMessage(&spec, path.outer, i));
}

void set_number(pb::VmSpec& spec, const field_path& path, std::uint64_t value) {
  auto& parent = mutable_parent_of(spec, path);
  const auto* reflection = parent.GetReflection();
  const auto type = path.field->cpp_type();
  if (type == field_descriptor::CPPTYPE_BOOL)
    reflection->SetBool(&parent, path.field, value != 0);
  else if (type == field_descriptor::CPPTYPE_ENUM)
    reflection->SetEnumValue(&parent, path.field, static_cast<int>(value));
  else if (type == field_descriptor::CPPTYPE_UINT32)
    reflection->SetUInt32(&parent, path.field, static_cast<std::uint32_t>(value));
  else
    reflection->SetUInt64(&parent, path.field, value);
}

void put_text(pb::VmSpec& spec, const field_path& path, std::string value) {
  auto& parent = mutable_parent_of(spec, path);
  if (path.field->is_repeated())
    parent.GetReflection()->AddString(&parent, path.field, std::move(value));
  else
    parent.GetReflection()->SetString(&parent, path.field, std::move(value));
}

std::uint64_t number_at(const pb::VmSpec& spec, const field_path& path) {
  const auto& parent = *parents_of(spec, path).front();
  const auto* reflection = parent.GetReflection();
  const auto type = path.field->cpp_type();
  if (type == field_descriptor::CPPTYPE_BOOL)
    return reflection->GetBool(parent, path.field) ? 1 : 0;
  if (type == field_descriptor::CPPTYPE_ENUM)
    return static_cast<std::uint64_t>(reflection->GetEnumValue(parent, path.field));
  return type == field_descriptor::CPPTYPE_UINT32 ? reflection->GetUInt32(parent, path.field)
                                                  : reflection->GetUInt64(parent, path.field);
}

std::vector<std::string> texts_at(const pb::VmSpec& spec, const field_path& path) {
  std::vector<std::string> out;
  for (const auto* parent : parents_of(spec, path)) {
    const auto* reflection = parent->GetReflection();
    if (!path.field->is_repeated()) {
      if (has_value(*parent, path.field)) out.push_back(reflection->GetString(*parent, path.field));
      continue;
    }
    for (int i = 0; i < reflection->FieldSize(*parent, path.field); ++i)
      out.push_back(reflection->GetRepeatedString(*parent, path.field, i));
  }
  return out;
}

std::vector<std::string> values_at(const pb::VmSpec& spec, const field_path& path) {
  std::vector<std::string> out;
  const auto add = [&](const Message& parent, int index) {
    google::protobuf::TextFormat::PrintFieldValueToString(parent, path.field, index,
                                                          &out.emplace_back());
  };
  for (const auto* parent : parents_of(spec, path)) {
    if (!path.field->is_repeated()) add(*parent, -1);
    for (int i = 0;
         path.field->is_repeated() && i < parent->GetReflection()->FieldSize(*parent, path.field);
         ++i)
      add(*parent, i);
  }
  return out;
}

void copy_field(Message& to, const Message& from, const field_descriptor* field) {
  const std::unique_ptr<Message> copy{from.New()};
  copy->CopyFrom(from);
  to.GetReflection()->SwapFields(&to, copy.get(), {field});
}

}  // namespace blixard::model
