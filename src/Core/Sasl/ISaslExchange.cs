namespace GrainKeeper.Core.Sasl;

/// <summary>The authentication of one client by SASL.</summary>
/// <remarks>The host makes one call at a time, on any thread of the thread pool. An implementation may block for a moment, for example to read a file.</remarks>
internal interface ISaslExchange
{
    /// <summary>Evaluates the client's next token. After an answer with a name or a failure the exchange has ended, and every further token fails.</summary>
    /// <param name="token">The token, of any content and length; empty if the client waits for a challenge.</param>
    /// <returns>The answer. A malformed or wrong token results in a failure. The host treats an exception as a failure too.</returns>
    SaslAnswer Answer(ReadOnlySpan<byte> token);
}
