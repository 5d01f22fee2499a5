import Simulation

/// The command-line arguments of `tools/simulate`.
struct Arguments {
    var seeds: UInt64 = 20
    var first: UInt64 = 1
    /// Runs further seeds until this many hours have been simulated.
    var hours: Double?
    /// The fixed settings for `--faults` or `--plant`; nil draws all settings from the seed.
    var settings: SimulationSettings?
    /// The option that chose `settings`, for the replay command.
    var settingsOption = ""
    /// Whether seeds that produce short runs are skipped.
    var isLongOnly = false
    /// Whether to print a trace of events.
    var isTraced = false
    var tracesMessages = false
    /// Whether to print a line for each seed.
    var isVerbose = false

    static let help = """
        usage: tools/simulate [--seeds N] [--seed S] [--hours H] [--long] [--faults LIST | --plant BUG]
                              [--verbose] [--trace] [--messages]

        Runs a whole cluster on one thread in virtual time, once per seed, and checks its safety and liveness.
          --seeds N   number of seeds to run (default 20, or 1 with --seed)
          --seed S    first seed (default 1)
          --hours H   run seeds until H hours have been simulated
          --long      run only seeds with mostly quiet two-hour runs: more simulated hours, fewer faults
          --faults LIST   use three members with default timings and inject only these comma-separated faults,
                      at least 30 s apart; silentDeath also reports the time to the next write:
                      \(FaultKind.allCases.map { "\($0)" }.joined(separator: ", "))
          --plant BUG plant a bug in the simulated host, which a checker must find:
                      \(PlantedBug.allCases.map { "\($0)" }.joined(separator: ", "))
          --verbose   print a line for each seed
          --trace     print each notable event with its simulated time in seconds
          --messages  like --trace, and also print each delivered message
        The exit code is 0 if all seeds pass, 1 if a seed fails, and 2 if the arguments are invalid.
        """

    /// Returns nil if the arguments are invalid.
    init?(_ words: [String]) {
        var words = words[...]
        var seeds: UInt64?
        var isFirstGiven = false
        while let word = words.popFirst() {
            switch word {
            case "--trace": isTraced = true
            case "--messages":
                isTraced = true
                tracesMessages = true
            case "--long": isLongOnly = true
            case "--verbose": isVerbose = true
            case "--plant":
                guard let name = words.popFirst(), let bug = PlantedBug.allCases.first(where: { "\($0)" == name })
                else {
                    return nil
                }
                settings = SimulationSettings(planting: bug)
                settingsOption = " --plant \(name)"
            case "--seeds", "--seed", "--hours", "--faults":
                guard let value = words.popFirst() else { return nil }
                if word == "--faults" {
                    var kinds: [FaultKind] = []
                    for name in value.split(separator: ",") {
                        guard let kind = FaultKind.allCases.first(where: { "\($0)" == name }) else { return nil }
                        kinds.append(kind)
                    }
                    settings = SimulationSettings(faults: kinds)
                    settingsOption = " --faults \(value)"
                } else if word == "--hours" {
                    guard let number = Double(value), number > 0 else { return nil }
                    hours = number
                } else {
                    guard let number = UInt64(value) else { return nil }
                    if word == "--seeds" {
                        seeds = number
                    } else {
                        first = number
                        isFirstGiven = true
                    }
                }
            default: return nil
            }
        }
        self.seeds = seeds ?? (hours != nil ? .max : isFirstGiven ? 1 : 20)
    }
}
