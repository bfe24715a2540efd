namespace GrainKeeper.Core.Replica;

/// <summary>Why a server closes the connection of a client.</summary>
internal enum CloseCause
{
    /// <summary>The client has asked for it, or all clients are disconnected by an event that is logged.</summary>
    Routine,

    /// <summary>The server or the session is not available. Clients recover from this themselves.</summary>
    Unavailable,

    /// <summary>The client has violated a rule or a limit, and will probably be refused again.</summary>
    Refused,
}
