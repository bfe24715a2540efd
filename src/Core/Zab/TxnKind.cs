namespace GrainKeeper.Core.Zab;

/// <summary>The kinds of transactions that ZAB distinguishes.</summary>
internal enum TxnKind
{
    /// <summary>A change of the application's state.</summary>
    Application = 0,

    /// <summary>
    /// A change of the state that also activates a new configuration. The payload begins with that configuration (<c>QuorumConfigurationCodec</c>).
    /// </summary>
    Reconfiguration = 1,
}
