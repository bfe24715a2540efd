using System.Globalization;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Ensembles;

namespace GrainKeeper.Silo.Admin;

/// <summary>Commands about the ensemble.</summary>
internal static class EnsembleCommands
{
    /// <summary>Statistics that ZooKeeper has for connections to observers, and that this server does not count.</summary>
    private static readonly string[] Uncounted = ["established", "queued_packets_size", "packets_received", "packets_sent", "requests"];

    public static void Leader(AdminCommandContext command)
    {
        if (command.IsAlone)
        {
            throw new CommandException("server is not initialized");
        }

        var status = command.View!.Status;
        command.Json.WriteBoolean("is_leader", status.Role == ReplicaRole.Leading);
        command.Json.WriteNumber("leader_id", status.Leader?.Value ?? -1);
        command.Json.WriteString("leader_ip", command.Server.Servers.FirstOrDefault(s => s.Id == status.Leader)?.Host ?? string.Empty);
    }

    public static void Observers(AdminCommandContext command)
    {
        var learners = command.View!.Report.Leader?.Learners ?? [];
        var observers = learners.Where(l => l.IsSynchronized && !command.Server.Quorum.IsParticipant(l.Server)).ToArray();
        command.Json.WriteNumber("synced_observers", observers.Length);
        command.Json.WriteStartArray("observers");
        foreach (var observer in observers)
        {
            var line = command.Server.Servers.FirstOrDefault(s => s.Id == observer.Server);
            command.Json.WriteStartObject();
            command.Json.WriteString("remote_socket_address", line is null ? string.Empty : Address(line.Host, line.SiloPort));
            command.Json.WriteNumber("sid", observer.Server.Value);
            command.Json.WriteNumber("queued_packets", Math.Max(0, command.View.Status.LastLogged.Value - observer.Acknowledged.Value));
            foreach (var uncounted in Uncounted)
            {
                command.Json.WriteNumber(uncounted, 0);
            }

            command.Json.WriteString("last_zxid", Hexadecimal(observer.Acknowledged));
            command.Json.WriteEndObject();
        }

        command.Json.WriteEndArray();
    }

    public static void VotingView(AdminCommandContext command)
    {
        if (command.Version != Zxid.Zero)
        {
            var file = Path.Combine(command.Server.LogDirectory, EnsembleDirectory.FileName);
            command.Json.WriteString("server_list_file", file);
        }

        command.Json.WriteStartObject("current_config");
        foreach (var server in command.Server.Servers.Where(s => !command.IsAlone && s.Role != MemberRole.Observer))
        {
            command.Json.WriteStartObject(server.Id.ToString());
            Addresses(command, "server_addresses", server.Host, server.SiloPort);
            Addresses(command, "election_addresses", server.Host, server.GatewayPort);
            command.Json.WriteString("client_address", ClientAddress(command, server));
            command.Json.WriteString("learner_type", "participant");
            command.Json.WriteEndObject();
        }

        command.Json.WriteEndObject();
    }

    public static void ZabState(AdminCommandContext command)
    {
        var json = command.Json;
        if (command.IsAlone)
        {
            json.WriteBoolean("voting", false);
            json.WriteString("zabstate", string.Empty);
            return;
        }

        var (status, own) = (command.View!.Status, command.Server.SelfEntry);
        json.WriteNumber("myid", own.Id.Value);
        json.WriteBoolean("is_leader", status.Role == ReplicaRole.Leading);
        AddressSet(command, "quorum_address", own.Host, own.SiloPort);
        AddressSet(command, "election_address", own.Host, own.GatewayPort);
        json.WriteString("client_address", ClientAddress(command, own));
        json.WriteBoolean("voting", command.Server.Quorum.IsParticipant(own.Id));
        json.WriteString("last_zxid", Hexadecimal(status.LastApplied));
        json.WriteNumber("zab_epoch", status.LastApplied.Epoch.Value);
        json.WriteNumber("zab_counter", status.LastApplied.Counter);
        json.WriteString("zabstate", status.Phase.ToString().ToLowerInvariant());
    }

    private static string Hexadecimal(Zxid zxid) => string.Create(CultureInfo.InvariantCulture, $"0x{zxid.Value:x}");

    private static string Address(string host, int port) => string.Create(CultureInfo.InvariantCulture, $"{(host.Contains(':', StringComparison.Ordinal) ? $"[{host}]" : host)}:{port}");

    private static string ClientAddress(AdminCommandContext command, ServerEntry server)
    {
        var own = server.Id == command.Server.Self;
        return (own ? command.Server.Clients.ClientPort : server.ClientPort) is { } port
            ? Address((own ? command.Server.Clients.ClientAddress : server.ClientAddress) ?? "0.0.0.0", port)
            : string.Empty;
    }

    private static void Addresses(AdminCommandContext command, string name, string host, int port)
    {
        command.Json.WriteStartArray(name);
        command.Json.WriteStringValue(Address(host, port));
        command.Json.WriteEndArray();
    }

    private static void AddressSet(AdminCommandContext command, string name, string host, int port)
    {
        var json = command.Json;
        json.WriteStartObject(name);
        json.WriteBoolean("empty", false);
        Addresses(command, "all_addresses", host, port);
        json.WriteString("one", Address(host, port));
        json.WriteStartArray("all_ports");
        json.WriteNumberValue(port);
        json.WriteEndArray();
        json.WriteStartArray("all_host_strings");
        json.WriteStringValue(host);
        json.WriteEndArray();
        json.WriteEndObject();
    }
}
