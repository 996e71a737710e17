// Answers DHCP (both kinds) and DNS at the links of this host's VMs, in a thread of its own.
//
//   guests ──► a socket for each kind of question ──► directory ──► guest
//                                                └──► real DNS servers ──► guest
//
// A guest can only cost its own answers: the filter lets through so many questions of each, and
// those on their way to a server make room for others' (dns_forwarder.hpp). All that is open here
// has its part of the files that the node may have open (os/descriptors.hpp), however many VMs
// there are. Only the three sockets of each network with a VM here are of the part for VMs.
#pragma once

#include <cstddef>
#include <memory>
#include <mutex>
#include <thread>

#include "messages/unique_fd.hpp"
#include "runtime/network/host/private_namespace.hpp"
#include "runtime/network/services/directory.hpp"

namespace blixard::network {

class responder {
 public:
  /// `space`: where the links are; null: on the host. Outlives this.
  explicit responder(const private_namespace* space = nullptr);
  ~responder();
  responder(const responder&) = delete;
  responder& operator=(const responder&) = delete;

  /// From here on. The links are there, with their addresses. Any thread.
  void serve(std::shared_ptr<const directory> all);
  /// What keeps guests from getting answers; empty: nothing. Any thread.
  [[nodiscard]] std::string problem();

 private:
  class desk;
  void run();

  const private_namespace* space_;
  unique_fd wake_;
  std::mutex mutex_;  // protects what follows
  std::shared_ptr<const directory> next_;
  std::string problem_;
  bool stopping_ = false;
  std::thread thread_;
};

}  // namespace blixard::network
