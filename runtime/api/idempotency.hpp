// Idempotency keys of the requests that the cluster's sessions cannot remember, because they are
// several entries of the log, or none. This node keeps their answers in memory; the oldest go
// first. Pure.
#pragma once

#include <cstddef>
#include <list>
#include <optional>
#include <string>
#include <unordered_map>

#include "messages/http.hpp"

namespace blixard::api {

/// 422.
[[nodiscard]] http_answer key_of_another_request();

class idempotency_cache {
 public:
  static constexpr std::size_t answers_max = 1024;
  static constexpr std::size_t bytes_max = std::size_t{16} << 20U;  // the newest always stays

  /// What to answer instead of running the request. Nothing: the key is new, and end() is due.
  /// `request`: a hash of what is asked for.
  [[nodiscard]] std::optional<http_answer> begin(const std::string& key,
                                                 const std::string& request);
  /// Nothing: it has not got far enough to count, and the key is free again.
  void end(const std::string& key, std::optional<http_answer> answer);

 private:
  struct entry {
    std::string request;
    std::optional<http_answer> answer;  // nothing: it runs
  };
  std::unordered_map<std::string, entry> by_key_;
  std::list<std::string> answered_;  // the oldest first
  std::size_t bytes_ = 0;
};

}  // namespace blixard::api
