namespace GrainKeeper.Core.Sasl;

/// <summary>The result of a client's token. Without a name or a failure the exchange continues.</summary>
/// <param name="Token">The token to send to the client, or null.</param>
/// <param name="Name">The name of the client, once it is authenticated.</param>
/// <param name="Failure">The reason why the authentication failed: for the log, not for the client.</param>
internal sealed record SaslAnswer(ReadOnlyMemory<byte>? Token = null, string? Name = null, string? Failure = null);
