namespace GrainKeeper.Core.Quorum;

/// <summary>One <c>server.N</c> line.</summary>
/// <param name="Id">N.</param>
/// <param name="Host">The name or address at which the other servers reach it. <c>0.0.0.0</c> is allowed only in a server's own line.</param>
/// <param name="SiloPort">The port for other silos (the first port, ZooKeeper's quorum port), 1 to 65,535.</param>
/// <param name="GatewayPort">The port for native clients (the second port, ZooKeeper's election port), 1 to 65,535.</param>
/// <param name="Role">Whether it votes.</param>
/// <param name="Weight"><c>weight.N</c>, 0 or more; default 1.</param>
/// <param name="Group">The group that lists it in <c>group.N</c>, or null.</param>
/// <param name="ClientAddress">The address of its ZooKeeper port, or null if the line does not contain one.</param>
/// <param name="ClientPort">Its ZooKeeper port, or null if the line does not contain one.</param>
public sealed record ServerEntry(
    ServerId Id,
    string Host,
    int SiloPort,
    int GatewayPort,
    MemberRole Role = MemberRole.Participant,
    int Weight = 1,
    int? Group = null,
    string? ClientAddress = null,
    int? ClientPort = null)
{
    /// <summary>Whether the host is the wildcard address, which is valid for listening but not for connecting.</summary>
    public bool HasWildcardHost => Host is "0.0.0.0" or "::" or "*";

    /// <summary>Formats the value of the line as in a zoo.cfg.</summary>
    public override string ToString()
    {
        var role = Role == MemberRole.Participant ? string.Empty : Role == MemberRole.Witness ? ":witness" : ":observer";
        var client = ClientPort is null ? string.Empty : ClientAddress is null ? $";{ClientPort}" : $";{Bracketed(ClientAddress)}:{ClientPort}";
        return $"{Bracketed(Host)}:{SiloPort}:{GatewayPort}{role}{client}";
    }

    private static string Bracketed(string host) => host.Contains(':', StringComparison.Ordinal) ? $"[{host}]" : host;
}
