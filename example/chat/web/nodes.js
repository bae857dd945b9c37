// The HTTP addresses of the members in cluster.toml.
export default ["http://127.0.0.1:7301", "http://127.0.0.1:7302", "http://127.0.0.1:7303"];
