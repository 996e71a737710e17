#include "runtime/cli/core/list_parts.hpp"

#include <google/protobuf/io/coded_stream.h>

#include <algorithm>
#include <array>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "messages/limits.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {

struct encoded_items {
  int result = 0;                   // the field of pb::Answer
  std::string bytes;                // the items with their tags, in the order of the output
  std::vector<std::size_t> starts;  // of the parts in `bytes`, followed by its size
};

namespace {

// A part of VMs is about 64 KiB of JSON, and takes about a millisecond.
constexpr std::size_t long_answer_min_bytes = 32 * limits::KiB;
constexpr std::size_t encoded_part_bytes = 6 * limits::KiB;
constexpr std::size_t long_rows_min = 256;
constexpr std::size_t rows_per_part = 32;
constexpr std::size_t decoded_row_bytes = 2 * limits::KiB;  // an estimate

/// The view of such an answer must render each item by itself, into the first member of its JSON.
struct divisible_list {
  int result;
  int items = 1;
  int descending_by = 0;  // a number in each item, if the view sorts by it
};
constexpr std::array divisible_lists{
    divisible_list{pb::Answer::kAccessFieldNumber},
    divisible_list{pb::Answer::kEventsFieldNumber},
    divisible_list{pb::Answer::kImagesFieldNumber},
    divisible_list{pb::Answer::kKvItemsFieldNumber},
    divisible_list{pb::Answer::kNetworksFieldNumber},
    divisible_list{pb::Answer::kNodesFieldNumber},
    divisible_list{pb::Answer::kPoliciesFieldNumber},
    divisible_list{pb::Answer::kPoolsFieldNumber},
    divisible_list{pb::Answer::kQuotasFieldNumber},
    divisible_list{pb::Answer::kRulesFieldNumber},
    divisible_list{pb::Answer::kServicesFieldNumber},
    divisible_list{pb::Answer::kStoreReportFieldNumber, pb::StoreReport::kStoresFieldNumber},
    divisible_list{pb::Answer::kTasksFieldNumber},
    divisible_list{pb::Answer::kTokensFieldNumber},
    divisible_list{pb::Answer::kTopFieldNumber},
    divisible_list{pb::Answer::kTrashFieldNumber, 1, pb::DeletedVm::kDeletedIndexFieldNumber},
    divisible_list{pb::Answer::kVmsFieldNumber}};

bool is_list_command(const invocation* inv) {
  if (inv == nullptr || inv->spec == nullptr) return false;
  const auto verb = inv->spec->verb;
  return verb == "list" || verb == "search" || verb == "top";
}

struct encoded_field {
  int number = 0;
  std::string_view whole;    // with its tag
  std::string_view content;  // of a message or a string
  std::uint64_t value = 0;   // of a number
};

/// Returns false if the bytes are not an encoded message.
template <class Visit>
bool for_each_encoded_field(std::string_view message, Visit visit) {
  enum wire_type : std::uint8_t { varint = 0, fixed64 = 1, with_length = 2, fixed32 = 5 };
  google::protobuf::io::CodedInputStream in(reinterpret_cast<const std::uint8_t*>(message.data()),
                                            static_cast<int>(message.size()));
  const auto position = [&in] { return static_cast<std::size_t>(in.CurrentPosition()); };
  while (position() != message.size()) {
    const auto begin = position();
    const auto tag = in.ReadTag();
    const auto type = tag & 7U;
    encoded_field field{.number = static_cast<int>(tag >> 3U)};
    const bool is_fixed = type == fixed64 || type == fixed32;
    if (field.number == 0 || (!is_fixed && type != varint && type != with_length)) return false;
    if (!is_fixed && !in.ReadVarint64(&field.value)) return false;
    const std::uint64_t size = type == with_length ? field.value
                               : type == varint    ? 0
                               : type == fixed64   ? 8
                                                   : 4;
    if (size > message.size() || !in.Skip(static_cast<int>(size))) return false;
    field.whole = message.substr(begin, position() - begin);
    field.content = field.whole.substr(field.whole.size() - size);
    visit(field);
  }
  return true;
}

void append_message_field(int number, std::string_view content, std::string& to) {
  using google::protobuf::io::CodedOutputStream;
  std::array<std::uint8_t, 16> head{};
  auto* end = CodedOutputStream::WriteTagToArray((static_cast<std::uint32_t>(number) << 3U) | 2U,
                                                 head.data());
  end = CodedOutputStream::WriteVarint64ToArray(content.size(), end);
  to.append(head.data(), end).append(content);
}

/// Returns nullopt unless the answer is a successful list with items.
std::optional<command_result> with_encoded_items(std::string_view answer) {
  auto out = std::make_shared<encoded_items>();
  std::string rest;
  std::string rest_of_list;
  std::vector<std::pair<std::uint64_t, std::string_view>> items;  // with their ranks
  bool is_valid = true;
  const auto add_list = [&](const divisible_list& list, std::string_view content) {
    out->result = list.result;
    return for_each_encoded_field(content, [&](const encoded_field& item) {
      if (item.number != list.items) return void(rest_of_list += item.whole);
      auto& rank = items.emplace_back(0, item.whole).first;
      if (list.descending_by != 0)
        (void)for_each_encoded_field(item.content, [&](const encoded_field& member) {
          if (member.number == list.descending_by) rank = member.value;
        });
    });
  };
  const bool is_message = for_each_encoded_field(answer, [&](const encoded_field& field) {
    const auto* list = std::ranges::find(divisible_lists, field.number, &divisible_list::result);
    if (list == divisible_lists.end())
      rest += field.whole;
    else if (!add_list(*list, field.content))
      is_valid = false;
  });
  if (!is_message || !is_valid || items.empty()) return std::nullopt;
  append_message_field(out->result, rest_of_list, rest);
  auto result = result_of(std::as_bytes(std::span{rest}));
  if (!result.ok()) return std::nullopt;
  std::ranges::stable_sort(items, std::greater{}, [](const auto& item) { return item.first; });
  out->bytes.reserve(answer.size());
  for (const auto& [rank, item] : items) {
    if (out->starts.empty() || out->bytes.size() - out->starts.back() >= encoded_part_bytes)
      out->starts.push_back(out->bytes.size());
    out->bytes += item;
  }
  out->starts.push_back(out->bytes.size());
  result.items = std::move(out);
  return result;
}

template <class Row>
std::vector<Row> rows_of_part(const std::vector<Row>& all, std::size_t number) {
  const auto rest = std::span{all}.subspan(number * rows_per_part);
  const auto rows = rest.first(std::min(rest.size(), rows_per_part));
  return {rows.begin(), rows.end()};
}

}  // namespace

command_result result_of_list(const reply& r, const invocation& list) {
  if (r && r->size() >= long_answer_min_bytes && list.is_only_for_json && is_list_command(&list))
    if (auto out = with_encoded_items({reinterpret_cast<const char*>(r->data()), r->size()}))
      return std::move(*out);
  return result_of(r);
}

list_parts::list_parts(command_result whole, const invocation* inv)
    : whole_(std::move(whole)), inv_(inv) {
  if (whole_.items || whole_.disks || !whole_.ok() || !whole_.answer || !is_list_command(inv) ||
      whole_.answer->ByteSizeLong() < long_answer_min_bytes)
    return;
  if (auto divided = with_encoded_items(whole_.answer->SerializeAsString())) {
    whole_.answer = std::move(divided->answer);
    whole_.items = std::move(divided->items);
  }
}

std::size_t list_parts::long_rows() const noexcept {
  const auto rows = whole_.each    ? whole_.each->size()
                    : whole_.disks ? whole_.disks->rows.size()
                                   : 0;
  return rows < long_rows_min ? 0 : rows;
}

std::size_t list_parts::count() const noexcept {
  return whole_.items ? whole_.items->starts.size() - 1
                      : (long_rows() + rows_per_part - 1) / rows_per_part;
}

std::size_t list_parts::bytes() const noexcept {
  return whole_.items ? whole_.items->bytes.size()
                      : long_rows() * (whole_.each ? decoded_row_bytes : sizeof(disk_row));
}

tl::expected<command_result, error> list_parts::part(std::size_t number) const {
  command_result out;
  if (whole_.each) {
    out.each = std::make_shared<std::vector<command_result>>(rows_of_part(*whole_.each, number));
    return out;
  }
  if (whole_.disks) {
    out.disks =
        std::make_shared<disk_items>(disk_items{.rows = rows_of_part(whole_.disks->rows, number)});
    return out;
  }
  const auto& [result, bytes, starts] = *whole_.items;
  std::string answer;
  append_message_field(
      result, std::string_view{bytes}.substr(starts[number], starts[number + 1] - starts[number]),
      answer);
  out = result_of(std::as_bytes(std::span{answer}));
  if (!out.ok()) return tl::unexpected(std::move(out.failure));
  return inv_ == nullptr ? out : apply_list_filters(std::move(out), *inv_);
}

command_result list_parts::rest() const {
  auto out = whole_;
  if (long_rows() == 0) return out;
  if (out.each) out.each = std::make_shared<std::vector<command_result>>();
  if (out.disks)
    out.disks = std::make_shared<disk_items>(disk_items{
        .found = out.disks->found, .truncated = out.disks->truncated, .next = out.disks->next});
  return out;
}

}  // namespace blixard::cli
