// Exports: makes the module in System/ visible in all files of Proxy, and wherever Proxy is imported.

@_exported public import ProxySystem
