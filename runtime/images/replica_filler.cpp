#include "runtime/images/replica_filler.hpp"

#include <unistd.h>

#include <chrono>

#include "runtime/images/program.hpp"

namespace blixard::images {

void replica_filler::fill(const disks::wanted_replica& replica, const std::string& path,
                          const std::function<bool()>& keep_going) {
  if (!store_.has(replica.base)) return;
  while (!free_copies_.try_acquire_for(std::chrono::milliseconds{100}))
    if (!keep_going()) return;
  const auto directory = path.substr(0, path.rfind('/'));
  const auto has_space = [&] { return check_free_space(directory, 0).has_value(); };
  const auto may_continue = [&] { return keep_going() && has_space(); };
  const auto copy = [&](const std::string& from) {
    return copy_sparse_file(from, path, [&](std::uint64_t) { return may_continue(); });
  };
  const auto image = store_.path_of(replica.base);
  // The image is not checked, so its unpacked form must not become the cached one.
  if (replica.base_format != "qcow2")
    (void)copy(image);
  else if (const auto raw = store_.unpacked_path_of(replica.base); size_of(raw) != 0)
    (void)copy(raw);
  else
    (void)unpack_qcow2(image, path, may_continue);
  if (!has_space()) ::unlink(path.c_str());
  free_copies_.release();
}

}  // namespace blixard::images
