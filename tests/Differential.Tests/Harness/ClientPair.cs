namespace GrainKeeper.Differential.Tests.Harness;

/// <summary>One client with a session at both servers.</summary>
internal sealed class ClientPair(int number, Client reference, Client ours)
{
    public Client Reference => reference;

    public Client Ours => ours;

    /// <summary>The number of its sessions so far.</summary>
    public int Generation { get; set; }

    /// <summary>Whether any session has ended since this client last received an answer.</summary>
    public bool SawSessionEnd { get; set; }

    public string Label => $"client{number}.{Generation}";

    public void Both(Action<Client> action)
    {
        action(reference);
        action(ours);
    }
}
