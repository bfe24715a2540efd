using System.Globalization;
using GrainKeeper.Mutations;

switch (args)
{
    case ["draw", var seed, var count, .. var folders]:
        Sample.Draw(
            int.Parse(seed, CultureInfo.InvariantCulture), int.Parse(count, CultureInfo.InvariantCulture), folders);
        return 0;
    case ["serve", var assembly]:
        TestLoop.Serve(assembly);
        return 0;
    default:
        Console.Error.WriteLine("Start this program with tests/Mutations/run.");
        return 2;
}
