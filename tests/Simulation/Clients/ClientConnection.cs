using GrainKeeper.Core.Replica;

namespace GrainKeeper.Simulation.Clients;

/// <summary>A client's connection to one server: FIFO in both directions until one side closes it, the server crashes or the connection stops delivering.</summary>
internal sealed class ClientConnection(ConnectionId id, SimClient client, VirtualServer server, EventLoop loop, SimRandom random) : IVirtualClientConnection
{
    private readonly int _incarnation = server.Incarnation;
    private long _toServer;
    private long _toClient;

    /// <summary>Its number.</summary>
    public ConnectionId Id { get; } = id;

    /// <summary>The server.</summary>
    public VirtualServer Server { get; } = server;

    /// <summary>The client.</summary>
    public SimClient Client { get; } = client;

    /// <inheritdoc/>
    public int KeptResults => Client.KeptResults;

    /// <summary>Whether the client still uses it.</summary>
    public bool ClientOpen { get; private set; } = true;

    /// <summary>Whether the server still uses it.</summary>
    public bool ServerOpen { get; private set; } = true;

    /// <summary>Whether it delivers nothing although neither side has closed it.</summary>
    public bool Silent { get; set; }

    private bool ServerListens => ServerOpen && Server.Running && Server.Incarnation == _incarnation;

    /// <summary>Opens the connection from the client's side.</summary>
    public void Open() => ToServer(() => Server.Open(this), () => CloseByServer("the server is down"));

    /// <summary>Sends frames from the client.</summary>
    public void Send(IReadOnlyList<ReadOnlyMemory<byte>> frames)
    {
        if (!Silent && ClientOpen)
        {
            ToServer(() => Server.Take(Id, frames), null);
        }
    }

    /// <summary>Delays everything that the client sends from now on.</summary>
    public void HoldBack(long time) => _toServer = Math.Max(_toServer, loop.Now + time);

    /// <summary>Closes the connection because the client has closed it, or its process has ended.</summary>
    public void CloseByClient()
    {
        ClientOpen = false;
        if (Silent)
        {
            _toServer = Math.Max(_toServer, loop.Now + random.Between(0, 5 * EventLoop.Second));
        }

        ToServer(
            () =>
            {
                ServerOpen = false;
                Server.Close(Id);
            },
            null);
    }

    /// <inheritdoc/>
    public void SendToClient(ReadOnlyMemory<byte> frames)
    {
        if (!Silent && ServerOpen)
        {
            ToClient(() => Client.Receive(this, frames));
        }
    }

    /// <inheritdoc/>
    public void CloseByServer(string reason)
    {
        ServerOpen = false;
        if (!Silent)
        {
            ToClient(() =>
            {
                ClientOpen = false;
                Client.Disconnected(this);
            });
        }
    }

    /// <summary>Closes the connection because the client has received nothing for too long.</summary>
    public void GiveUp() => CloseByClient();

    private void ToServer(Action arrive, Action? refused)
    {
        _toServer = Math.Max(_toServer, loop.Now + Delay());
        loop.At(_toServer, () =>
        {
            if (ServerListens)
            {
                Server.Deliver(() =>
                {
                    if (ServerListens)
                    {
                        arrive();
                    }
                });
            }
            else
            {
                refused?.Invoke();
            }
        });
    }

    private void ToClient(Action arrive)
    {
        _toClient = Math.Max(_toClient, loop.Now + Delay());
        loop.At(_toClient, () =>
        {
            if (ClientOpen)
            {
                arrive();
            }
        });
    }

    private long Delay() => random.Between(50, 1_000);
}
