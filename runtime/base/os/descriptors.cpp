#include "runtime/base/os/descriptors.hpp"

#include <sys/resource.h>

#include <algorithm>

#include "messages/limits.hpp"

namespace blixard {
namespace {

constexpr std::size_t dns_descriptors_max = 512;

}  // namespace

std::uint64_t descriptor_limit() noexcept {
  rlimit limit{};
  return ::getrlimit(RLIMIT_NOFILE, &limit) == 0 ? limit.rlim_cur : 0;
}

std::uint64_t raise_descriptor_limit() noexcept {
  rlimit limit{};
  if (::getrlimit(RLIMIT_NOFILE, &limit) != 0) return 0;
  const auto former = limit.rlim_cur;
  limit.rlim_cur = std::max<rlim_t>(former, std::min<rlim_t>(limit.rlim_max, descriptors_max));
  if (limit.rlim_cur == former || ::setrlimit(RLIMIT_NOFILE, &limit) != 0) return former;
  return limit.rlim_cur;
}

std::size_t dns_descriptors_for(std::uint64_t descriptors) noexcept {
  return std::clamp<std::size_t>(descriptors / 16, 32, dns_descriptors_max);
}

std::size_t max_clients_for(std::uint64_t descriptors) noexcept {
  const auto others = reserved_descriptors + dns_descriptors_for(descriptors);
  const auto left = descriptors - std::min<std::uint64_t>(descriptors, others);
  return std::clamp<std::size_t>(left / 2, 16, limits::connections_max);
}

std::uint64_t descriptors_for_all_clients() noexcept {
  return reserved_descriptors + dns_descriptors_max + 2 * limits::connections_max;
}

}  // namespace blixard
