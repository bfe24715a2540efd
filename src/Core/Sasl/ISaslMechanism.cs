namespace GrainKeeper.Core.Sasl;

/// <summary>A SASL mechanism by which clients authenticate themselves. It is shared by all connections, and must be thread-safe.</summary>
internal interface ISaslMechanism
{
    /// <summary>Starts the authentication of a client.</summary>
    ISaslExchange Begin();
}
