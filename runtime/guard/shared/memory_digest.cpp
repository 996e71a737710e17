#include "runtime/guard/shared/memory_digest.hpp"

#define XXH_INLINE_ALL
#include <elf.h>
#include <xxhash.h>

#include <algorithm>
#include <cstring>

#include "runtime/base/text/names.hpp"

namespace blixard::vm {
namespace {

constexpr std::size_t digits_of_sum = 16;
constexpr std::uint64_t nowhere = UINT64_MAX;

/// The notes are the first segment, and the memory follows them.
template <class Header, class Segment>
std::uint64_t offset_after_notes(std::string_view head) {
  Header header{};
  Segment notes{};
  std::memcpy(&header, head.data(), sizeof header);
  if (header.e_phoff > head.size() - sizeof notes) return nowhere;
  std::memcpy(&notes, head.data() + header.e_phoff, sizeof notes);
  return std::uint64_t{notes.p_offset} + notes.p_filesz;
}

std::uint64_t memory_begins(std::string_view head) {
  if (!head.starts_with(ELFMAG)) return nowhere;
  return head[EI_CLASS] == ELFCLASS64 ? offset_after_notes<Elf64_Ehdr, Elf64_Phdr>(head)
                                      : offset_after_notes<Elf32_Ehdr, Elf32_Phdr>(head);
}

}  // namespace

void memory_digest::feed(std::string_view bytes) {
  while (!bytes.empty()) {
    const auto skipped = static_cast<std::size_t>(std::min<std::uint64_t>(skip_, bytes.size()));
    skip_ -= skipped;
    bytes.remove_prefix(skipped);
    const auto part = bytes.substr(0, page_bytes - partial_page_.size());
    bytes.remove_prefix(part.size());
    partial_page_ += part;
    if (partial_page_.size() < page_bytes) return;
    if (has_header_) {
      add(partial_page_);
      partial_page_.clear();
      continue;
    }
    has_header_ = true;
    const auto begins = memory_begins(partial_page_);
    const auto here = static_cast<std::size_t>(std::min<std::uint64_t>(begins, page_bytes));
    partial_page_.erase(0, here);
    skip_ = begins - here;
  }
}

void memory_digest::add(std::string_view page) {
  sums_.at(pages_ % sums) += XXH3_64bits_withSeed(page.data(), page.size(), pages_);
  ++pages_;
}

std::string memory_digest::text() const {
  if (pages_ == 0) return {};
  auto all = *this;
  if (!partial_page_.empty()) all.add(partial_page_);
  std::string out;
  for (const auto sum : all.sums_) out += hex_digits(sum);
  return out;
}

std::size_t count_differing_pages(std::string_view a, std::string_view b) noexcept {
  if (a.size() != b.size()) return memory_digest::sums;
  std::size_t count = 0;
  for (std::size_t at = 0; at < a.size(); at += digits_of_sum)
    count += a.substr(at, digits_of_sum) != b.substr(at, digits_of_sum) ? 1U : 0U;
  return count;
}

}  // namespace blixard::vm
