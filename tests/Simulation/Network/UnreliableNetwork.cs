namespace GrainKeeper.Simulation.Network;

/// <summary>Links that can lose, duplicate and reorder messages without a notification.</summary>
public abstract class UnreliableNetwork(EventLoop loop) : VirtualNetwork(loop)
{
    /// <summary>The number of lost messages.</summary>
    public long Lost { get; protected set; }

    /// <summary>Delivers a message in order, or with a fault that <paramref name="chaos"/> chooses.</summary>
    protected void Deliver(VirtualServer from, VirtualServer to, PeerMessage message, long delay, SimRandom? chaos)
    {
        switch (chaos?.Below(4))
        {
            case null:
                Pass(inOrder: true);
                break;
            case 0:
                Lost++;
                break;
            case 1:
                Pass(chaos.Between(0, 300 * EventLoop.Millisecond));
                break;
            case 2:
                Pass();
                Pass(chaos.Between(0, 5 * EventLoop.Second), anyIncarnation: true);
                break;
            default:
                Pass(chaos.Between(0, 5 * EventLoop.Second), anyIncarnation: true);
                break;
        }

        void Pass(long late = 0, bool inOrder = false, bool anyIncarnation = false) =>
            Carry(from, to, delay + late, () => to.Receive(from.Id, message), () => Lost++, inOrder, anyIncarnation);
    }
}
