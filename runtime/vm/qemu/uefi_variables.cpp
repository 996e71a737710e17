// The layouts come from the UEFI specification (load options, device paths, signature lists) and
// from EDK II (firmware volume, authenticated variable store).
#include "runtime/vm/qemu/uefi_variables.hpp"

#include <utf8cpp/utf8.h>

#include <algorithm>
#include <array>
#include <utility>

#include "messages/uuid.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/utf8.hpp"

namespace blixard::vm {
namespace {

constexpr const char* global_owner = "8be4df61-93ca-11d2-aa0d-00e098032b8c";
constexpr const char* database_owner = "d719b2cb-3d3a-4596-a3bc-dad00e67656f";
constexpr const char* x509_list = "a5c059a1-94e4-4aa7-87b5-ab155c2bf072";
constexpr const char* microsoft = "77fa9abd-0359-4d32-bd60-28f4e78f784b";

/// The firmware volume header followed by the variable store header, as in OVMF_VARS_4M.fd.
constexpr const char* flash_head =
    "00000000000000000000000000000000"
    "8d2bf1ff96768b4ca9852747075b4f50"
    "00400800000000005f465648fffe0400"
    "4800afb8000000028400000000100000"
    "0000000000000000782cf3aa7b949a43"
    "a1802e144ec37792b8ff03005afe0000"
    "00000000";
constexpr std::size_t volume_mark_at = 40;
constexpr std::size_t store_head_at = 72;
constexpr std::size_t store_kind_bytes = 20;  // the store's GUID and size
constexpr std::size_t first_variable_at = 100;
/// The header of the working block, in which the firmware tracks compaction, in its initial state.
constexpr const char* working_head =
    "2b29589e687c7d49a0ce6500fd9f1b95"
    "2caf2c64feffffffe00f000000000000";
constexpr std::size_t working_head_at = 0x41000;

// The layout of a variable: mark (2 bytes), state, unused, attributes (4), proof, name size (4),
// value size (4), owner, name, value.
constexpr std::uint64_t variable_mark = 0x55aa;
constexpr std::size_t proof_bytes = 28;
constexpr std::size_t variable_head_bytes = 60;
constexpr std::uint64_t state_added = 0x3f;
constexpr std::uint64_t state_being_replaced = 0x3e;  // valid until its replacement is complete
constexpr std::uint64_t state_unwritten = 0xff;

constexpr std::uint32_t non_volatile = 0x07;  // non-volatile, with boot service and runtime access
constexpr std::uint32_t non_volatile_signed = 0x27;
constexpr std::size_t list_head_bytes = 28;

std::uint64_t little_at(std::string_view bytes, std::size_t at, std::size_t size) {
  std::uint64_t out = 0;
  for (std::size_t i = size; i-- > 0;) out = out << 8U | static_cast<unsigned char>(bytes[at + i]);
  return out;
}

std::string little(std::uint64_t number, std::size_t size) {
  std::string out;
  for (std::size_t i = 0; i < size; ++i) out += static_cast<char>(number >> (8 * i));
  return out;
}

/// Encodes a name, including its null terminator.
std::string bytes_of_name(std::u16string_view name) {
  std::string out;
  for (const char16_t c : name) out += little(c, 2);
  return out + little(0, 2);
}

/// Converts UTF-8 to UEFI's 16-bit characters. Any other character becomes '?'.
std::u16string ucs2_of(std::string_view text) {
  std::u16string out;
  while (!text.empty()) {
    const auto length = utf8_length(text);
    const bool fits = length != 0 && length < 4;
    out += fits ? static_cast<char16_t>(utf8::unchecked::peek_next(text.begin())) : u'?';
    text.remove_prefix(std::max<std::size_t>(length, 1));
  }
  return out;
}

std::size_t aligned_to_four(std::size_t at) { return (at + 3) / 4 * 4; }

uefi_variable variable_in(std::string_view whole, std::size_t name_bytes) {
  uefi_variable out;
  out.attributes = static_cast<std::uint32_t>(little_at(whole, 4, 4));
  if (const auto proof = whole.substr(8, proof_bytes); proof != std::string(proof_bytes, '\0'))
    out.proof = proof;
  out.owner = whole.substr(variable_head_bytes - uuid_bytes, uuid_bytes);
  for (std::size_t i = 0; i + 4 <= name_bytes; i += 2)
    out.name += static_cast<char16_t>(little_at(whole, variable_head_bytes + i, 2));
  out.value = whole.substr(variable_head_bytes + name_bytes);
  return out;
}

std::string bytes_of_variable(const uefi_variable& v) {
  const auto name = bytes_of_name(v.name);
  auto proof = v.proof;
  proof.resize(proof_bytes);
  return little(variable_mark, 2) + little(state_added, 2) + little(v.attributes, 4) + proof +
         little(name.size(), 4) + little(v.value.size(), 4) + v.owner + name + v.value;
}

std::string path_node(std::uint8_t type, std::uint8_t subtype, const std::string& data) {
  return little(type, 1) + little(subtype, 1) + little(4 + data.size(), 2) + data;
}

/// Builds a device path from the partition alone, so that it works with any disk controller.
std::string path_to_loader(const efi_partition& partition, std::u16string loader) {
  std::ranges::replace(loader, u'/', u'\\');
  const std::uint64_t table = partition.id.size() == uuid_bytes ? 2 : 1;  // GPT, or MBR
  auto id = partition.id;
  id.resize(uuid_bytes);
  return path_node(4, 1,
                   little(partition.number, 4) + little(partition.first_block, 8) +
                       little(partition.blocks, 8) + id + little(table, 1) + little(table, 1)) +
         path_node(4, 4, bytes_of_name(loader)) + path_node(0x7f, 0xff, {});
}

std::u16string name_of_entry(std::uint16_t number) {
  std::u16string out = u"Boot";
  for (unsigned shift = 16; shift != 0; shift -= 4)
    out += u"0123456789ABCDEF"[(unsigned{number} >> (shift - 4)) & 15U];
  return out;
}

uefi_variable empty_list(key_list list) {
  if (list == key_list::db) return {uefi_guid(database_owner), u"db", non_volatile_signed, {}, {}};
  return {uefi_guid(global_owner), u"KEK", non_volatile_signed, {}, {}};
}

/// Returns true for the keys, and for OVMF's related settings.
bool is_of_secure_boot(const uefi_variable& v) {
  constexpr std::array<std::u16string_view, 3> switches{u"SecureBootEnable", u"CustomMode",
                                                        u"VendorKeysNv"};
  return v.owner == uefi_guid(database_owner) ||
         (v.owner == uefi_guid(global_owner) && (v.name == u"PK" || v.name == u"KEK")) ||
         std::ranges::find(switches, v.name) != switches.end();
}

}  // namespace

std::string uefi_guid(std::string_view text) {
  auto out = uuid_of(text);
  if (out.empty()) return out;
  std::reverse(out.begin(), out.begin() + 4);
  std::swap(out[4], out[5]);
  std::swap(out[6], out[7]);
  return out;
}

tl::expected<uefi_variables, error> uefi_variables::read(std::string_view flash) {
  const auto no = [](const std::string& what) {
    return tl::unexpected(make_error(errc::invalid_argument, what));
  };
  if (flash.size() < uefi_store_bytes || flash.substr(volume_mark_at, 4) != "_FVH" ||
      flash.substr(store_head_at, store_kind_bytes) !=
          hex_decode(flash_head).substr(store_head_at, store_kind_bytes))
    return no("these are not the variables of a 4 MiB OVMF");
  const auto store = flash.substr(0, uefi_store_bytes);
  uefi_variables out;
  for (std::size_t at = first_variable_at;
       at + variable_head_bytes <= store.size() && little_at(store, at, 2) == variable_mark;) {
    const auto state = little_at(store, at + 2, 1);
    const auto name_bytes = little_at(store, at + 36, 4);
    const auto size = variable_head_bytes + name_bytes + little_at(store, at + 40, 4);
    if (state == state_unwritten) {  // power was lost while this header was being written
      at += variable_head_bytes;
      continue;
    }
    if (size > store.size() - at)
      return no("the variable at byte " + std::to_string(at) + " is longer than the store");
    auto one = variable_in(store.substr(at, size), name_bytes);
    if (state == state_added ||
        (state == state_being_replaced && out.find(one.owner, one.name) == nullptr))
      out.set(std::move(one));
    at = aligned_to_four(at + size);
  }
  return out;
}

tl::expected<std::string, error> uefi_variables::bytes() const {
  constexpr char erased = '\xff';
  auto out = hex_decode(flash_head);
  for (const auto& v : all_) {
    out += bytes_of_variable(v);
    out.resize(aligned_to_four(out.size()), erased);
  }
  if (out.size() > uefi_store_bytes)
    return tl::unexpected(make_error(errc::too_large, "the variables take more than 256 KiB"));
  out.resize(working_head_at, erased);
  out += hex_decode(working_head);
  out.resize(uefi_flash_bytes, erased);
  return out;
}

const uefi_variable* uefi_variables::find(std::string_view owner, std::u16string_view name) const {
  const auto it = std::ranges::find_if(
      all_, [&](const uefi_variable& v) { return v.owner == owner && v.name == name; });
  return it == all_.end() ? nullptr : &*it;
}

void uefi_variables::set(uefi_variable variable) {
  const auto it = std::ranges::find_if(all_, [&](const uefi_variable& v) {
    return v.owner == variable.owner && v.name == variable.name;
  });
  (it == all_.end() ? all_.emplace_back() : *it) = std::move(variable);
}

void uefi_variables::add_boot_entry(const efi_partition& partition, std::string_view loader,
                                    std::string_view title) {
  constexpr std::uint64_t active = 1;
  const auto global = uefi_guid(global_owner);
  std::uint16_t number = 0;  // cannot overflow: a store is too small for 65,536 entries
  while (find(global, name_of_entry(number)) != nullptr) ++number;
  const auto path = path_to_loader(partition, ucs2_of(loader));
  const auto entry =
      little(active, 4) + little(path.size(), 2) + bytes_of_name(ucs2_of(title)) + path;
  set({global, name_of_entry(number), non_volatile, {}, entry});
  const auto* order = find(global, u"BootOrder");
  const auto others = order == nullptr ? std::string{} : order->value;
  set({global, u"BootOrder", non_volatile, {}, little(number, 2) + others});
}

bool uefi_variables::has_keys() const { return find(uefi_guid(global_owner), u"PK") != nullptr; }

void uefi_variables::copy_keys_from(const uefi_variables& other) {
  std::erase_if(all_, is_of_secure_boot);
  for (const auto& v : other.all_)
    if (is_of_secure_boot(v)) all_.push_back(v);
}

std::vector<std::string> uefi_variables::certificates(key_list list) const {
  const auto which = empty_list(list);
  const auto* found = find(which.owner, which.name);
  std::vector<std::string> out;
  for (auto rest = found == nullptr ? std::string_view{} : std::string_view{found->value};
       rest.size() >= list_head_bytes;) {
    const auto size = little_at(rest, 16, 4);
    const auto each = little_at(rest, 24, 4);  // entry size, including the owner's GUID
    if (size < list_head_bytes || size > rest.size()) break;
    if (rest.starts_with(uefi_guid(x509_list)) && each > uuid_bytes)
      for (auto at = list_head_bytes + little_at(rest, 20, 4); at + each <= size; at += each)
        out.emplace_back(rest.substr(at + uuid_bytes, each - uuid_bytes));
    rest.remove_prefix(size);
  }
  return out;
}

void uefi_variables::trust(key_list list, std::string_view certificate) {
  if (std::ranges::count(certificates(list), certificate) != 0) return;
  auto next = empty_list(list);
  if (const auto* found = find(next.owner, next.name)) next = *found;
  const auto each = uuid_bytes + certificate.size();
  next.value += uefi_guid(x509_list) + little(list_head_bytes + each, 4) + little(0, 4) +
                little(each, 4) + uefi_guid(microsoft);
  next.value += certificate;
  set(std::move(next));
}

}  // namespace blixard::vm
