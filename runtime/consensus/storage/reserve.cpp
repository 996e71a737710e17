#include "runtime/consensus/storage/reserve.hpp"

namespace blixard::storage {

reserve::reserve(file_system& fs, const std::string& dir) {
  auto opened = fs.open(dir + "/reserve", open_mode::create);
  if (!opened) return;
  file_ = std::move(*opened);
  size_ = file_->size().value_or(0);
}

void reserve::grow_to(std::uint64_t bytes, std::uint64_t free) {
  if (!file_ || size_ >= bytes || free / 2 < bytes - size_) return;
  if (file_->allocate(bytes))
    size_ = file_->size().value_or(bytes);
  else
    (void)file_->truncate(size_);  // undo a partial allocation
}

void reserve::release() {
  if (size_ != 0 && file_->truncate(0)) size_ = 0;
}

}  // namespace blixard::storage
