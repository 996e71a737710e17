// Caches responses by idempotency key, for requests that the cluster's client sessions cannot
// deduplicate because they produce several log entries or none. The cache is in this node's memory,
// and evicts the oldest responses first.
#pragma once

#include <cstddef>
#include <list>
#include <optional>
#include <string>
#include <unordered_map>

#include "messages/http.hpp"

namespace blixard::api {

/// Returns the 422 response for a key that was used with a different request.
[[nodiscard]] http_answer key_reused_response();

class idempotency_cache {
 public:
  static constexpr std::size_t answers_max = 1024;
  /// The cache's size limit. The newest response is kept even if it is larger.
  static constexpr std::size_t bytes_max = std::size_t{16} << 20U;

  /// Returns the response to send instead of running the request, or nullopt if the key is new; the
  /// caller must then call end(). `request` is a hash of the request.
  [[nodiscard]] std::optional<http_answer> begin(const std::string& key,
                                                 const std::string& request);
  /// Stores the response. Pass nullopt if the request was refused before it could have an effect;
  /// that frees the key.
  void end(const std::string& key, std::optional<http_answer> answer);

 private:
  struct entry {
    std::string request;
    std::optional<http_answer> answer;  // nullopt while the request is running
  };
  std::unordered_map<std::string, entry> by_key_;
  std::list<std::string> answered_;  // oldest first
  std::size_t bytes_ = 0;
};

}  // namespace blixard::api
