#include "runtime/images/digest.hpp"

#include <algorithm>

#include "messages/limits.hpp"
#include "runtime/base/text/names.hpp"

namespace blixard::images {
namespace {

constexpr std::uint64_t digest_block_bytes = 64 * limits::KiB;
/// The zeroes that are hashed between two calls of the progress callback.
constexpr std::uint64_t zeroes_step_bytes = 16 * limits::MiB;

}  // namespace

bool is_mostly_holes(std::uint64_t size, std::uint64_t allocated) noexcept {
  return size > allocated + limits::GiB && size / 4 > allocated;
}

digest::digest(digest_kind kind)
    : is_sparse_(kind == digest_kind::sparse),
      hash_(kind == digest_kind::sha512 ? sha2{sha512{}} : sha2{sha256{}}) {}

void digest::add(std::string_view data) {
  if (!is_sparse_) {
    size_ += data.size();
    return hash_.add(data);
  }
  while (!data.empty()) {
    const auto part = data.substr(0, digest_block_bytes - block_.size());
    block_ += part;
    size_ += part.size();
    data.remove_prefix(part.size());
    if (block_.size() == digest_block_bytes) end_block();
  }
}

bool digest::add_zeroes_until(std::uint64_t offset, const progress_fn& progress) {
  if (is_sparse_) {
    const auto block_begin = offset / digest_block_bytes * digest_block_bytes;
    if (block_begin >= size_ && !block_.empty())
      add(std::string(digest_block_bytes - block_.size(), '\0'));
    size_ = std::max(size_, block_begin);
    add(std::string(offset - size_, '\0'));
    return true;
  }
  for (; offset - size_ > zeroes_step_bytes; size_ += zeroes_step_bytes) {
    if (!progress(size_)) return false;
    hash_.add_zeroes(zeroes_step_bytes);
  }
  hash_.add_zeroes(offset - size_);
  size_ = offset;
  return true;
}

void digest::end_block() {
  static const std::string zero_block(digest_block_bytes, '\0');
  if (!zero_block.starts_with(block_)) {
    hash_.add(hex_digits(size_ - block_.size()));
    hash_.add(block_);
  }
  block_.clear();
}

std::string digest::end() {
  if (!is_sparse_) return hash_.end();
  end_block();
  hash_.add(hex_digits(size_));
  sha512 outer;
  outer.add(hash_.end());
  return outer.end().substr(0, sha256::bytes);
}

}  // namespace blixard::images
